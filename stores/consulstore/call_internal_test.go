package consulstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/modelstore"
	"github.com/quorumlock/quorum/internal/request"
	"github.com/quorumlock/quorum/internal/waitlist"
)

// A lease that other stores granted still has a queue entry in this one, and its release waits
// for the removal of that entry.
func TestLeavingWaiterBacksOffInProportionToItsRank(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const took = 50 * time.Millisecond
		p := &plan{before: &snapshot{}}
		for rank := range 4 {
			id := core.ID{byte(rank)}
			p.before.queue = append(p.before.queue, waitlist.Waiter{Owner: core.Owner{ID: id}, Turn: waitlist.None})
			c := new(Store).newCall(request.Release, &quorum.Request{Owner: quorum.Owner{ID: quorum.OwnerID(id)}})
			c.Race = modelstore.NewRaces().Begin("k")
			for range 10 {
				began := time.Now()
				if _, err := c.backOff(t.Context(), p, took); err != nil {
					t.Fatal(err)
				}
				if paused, limit := time.Since(began), 2*took*time.Duration(rank); paused > limit {
					t.Errorf("the waiter with rank %d paused for %v, want at most %v", rank, paused, limit)
				}
			}
		}
	})
}
