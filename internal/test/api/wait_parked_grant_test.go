package api_test

import (
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// The second reader is parked without a ticket because the first store refuses the connection. Both
// other stores grant their votes too late. The key is already watched, so no new watch makes
// the reader poll the two stores that work.
func TestParkedReaderPollsTheStoresThatGrantedItsFailedAttempt(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		ranked, l := b.queryOrder("k"), b.locker()
		watched := must(t, l, "k")
		time.Sleep(2 * time.Second)
		_ = watched.Release(t.Context())
		time.Sleep(10 * time.Millisecond)
		b.inject(refuseConnections(), ranked[1], ranked[2])
		_, _ = l.TryAcquire(t.Context(), "other", quorum.AskOrder(quorum.AllAtOnce))
		b.inject(storetest.On(lockCalls, storetest.Latency(5*time.Millisecond), refuseConnections().Faults[0]), ranked[0])
		b.inject(storetest.On(lockCalls, storetest.Latency(300*time.Millisecond)), ranked[1], ranked[2])
		time.AfterFunc(100*time.Millisecond, func() { b.inject(storetest.Always(storetest.Latency(time.Millisecond)), ranked[1], ranked[2]) })
		var first sync.WaitGroup
		first.Go(func() {
			if lease, err := l.Acquire(t.Context(), "k", quorum.Shared()); err == nil {
				_ = lease.Release(t.Context())
			}
		})
		time.Sleep(time.Millisecond)
		if _, err := l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Wait(time.Minute)); err != nil {
			t.Errorf("two of three stores have worked for a minute and no writer exists, but Acquire = %v", err)
		}
		first.Wait()
		b.heal(0, 1, 2)
		time.Sleep(time.Minute)
	})
}
