package api_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// Nobody holds the lock, and three of five stores are down. Two new Lockers each get the vote of one of
// the remaining stores.
func TestSplitVoteOfNewLockersDoesNotHideAnOutage(t *testing.T) {
	for name, fault := range map[string]storetest.Fault{
		"connection refused": storetest.Fail(quorum.Undelivered(errors.New("connection refused"))),
		"timeout":            storetest.Latency(time.Minute),
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 5, func(t *testing.T, b *bed) {
				defer time.Sleep(2 * time.Minute)
				ranked := b.queryOrder("k")
				var clients sync.WaitGroup
				defer clients.Wait()
				for n := range 2 {
					v := b.view()
					v.inject(storetest.Always(storetest.Latency(time.Millisecond)), ranked[n])
					v.inject(storetest.Always(storetest.Latency(2*time.Millisecond)), ranked[1-n])
					v.inject(storetest.Always(storetest.Latency(3*time.Millisecond), fault), ranked[2:]...)
					l := b.lockerOf(mustCombine(t, quorum.Consensus(), v.members()...))
					clients.Go(func() {
						if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrNoQuorum) {
							t.Errorf("client %d: TryAcquire = %v, want ErrNoQuorum", n, err)
						}
					})
				}
			})
		})
	}
}
