package consulstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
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

func TestRejoiningClientYieldsToItsSuccessor(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct {
		name                 string
		key, inboxWake       string
		release, idle, pause time.Duration
	}{
		{name: "immediately", key: "k", inboxWake: "far", release: 4 * ms, pause: 2 * ms},
		{name: "during the head start", key: "k", inboxWake: "far", release: 6 * ms, idle: ms, pause: 2 * ms},
		{name: "after the head start", key: "k", inboxWake: "far", release: 4 * ms, idle: 3 * ms},
		{name: "slow release", key: "k", inboxWake: "far", release: time.Second, pause: maxHeadStart},
		{name: "short queue", key: "k", release: 4 * ms},
		{name: "another key", key: "other", inboxWake: "far", release: 4 * ms},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &Store{clock: clock.Go()}
				release := s.newCall(request.Release, &quorum.Request{Key: "k"})
				release.cached = true
				release.giveHeadStart(test.release)
				release.remember("k", &plan{txn: txn{ops: api.TxnOps{nil}}, before: &snapshot{}, after: snapshot{countIndex: 1}})
				time.Sleep(test.idle)

				join, began := s.newCall(request.Acquire, &quorum.Request{Key: test.key}), time.Now()
				join.predict(test.key)
				if err := join.yieldToSuccessor(t.Context(), &plan{inboxWake: test.inboxWake}); err != nil {
					t.Fatal(err)
				}
				if paused := time.Since(began); paused != test.pause {
					t.Errorf("paused for %v, want %v", paused, test.pause)
				}
			})
		})
	}
}
