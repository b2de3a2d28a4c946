package consulstore_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// TestVoteWhoseReleaseWasLostIsNotKeptAlive restores a snapshot that lacks only a release without
// a witness. The client then keeps requesting that lock, or uses other locks.
func TestVoteWhoseReleaseWasLostIsNotKeptAlive(t *testing.T) {
	for key, limit := range map[string]int32{"k": 1, "other": 0} { // a renewal accompanies the first read
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			node := testserver.Consul(t)
			admin := client(t, node.Addr)
			var session atomic.Pointer[string]
			var renewals atomic.Int32
			s := intercepted(t, node, func(r *http.Request) (*http.Response, error) {
				if id := session.Load(); id != nil && strings.HasSuffix(r.URL.Path, "/renew/"+*id) {
					renewals.Add(1)
				}
				return nil, nil
			})
			now := &clock.Manual{}
			s.SetClock(now)
			declareNew(t, s)
			for range consulstore.PinStreak {
				cycle(t, s, "k")
			}
			r := longRequest("k")
			mustAcquire(t, s, r)
			restore := backUp(t, admin)
			mustRelease(t, s, r)
			restore()
			session.Store(&sessionsOf(t, admin, "k")[0])

			for range 5 {
				now.Advance(time.Second)
				if key == "k" {
					_, err := s.Acquire(t.Context(), longRequest(key))
					wantOutcome(t, err, quorum.OutcomeContended)
				} else {
					cycle(t, s, key)
				}
			}
			if n := renewals.Load(); n > limit {
				t.Errorf("the session of the restored vote was renewed %d times, want at most %d", n, limit)
			}
		})
	}
}
