package api_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// duringOutageWithWaiter runs f when nobody holds the lock "k", two of three stores refuse
// connections, and another client waits in the queue of the store that is queried first.
func duringOutageWithWaiter(t *testing.T, f func(t *testing.T, b *bed)) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		holder := must(t, b.locker(), "k")
		b.settle()
		ranked := b.queryOrder("k")
		var waiter sync.WaitGroup
		waiter.Go(func() { _, _ = b.locker().Acquire(t.Context(), "k", quorum.Wait(2*time.Minute)) })
		b.settle()
		b.inject(refuseConnections(), ranked[1], ranked[2])
		_ = holder.Release(t.Context())
		time.Sleep(time.Minute) // the holder's remaining votes expire
		f(t, b)
		waiter.Wait()
		b.heal(0, 1, 2)
		time.Sleep(time.Minute)
	})
}

// refuseAfterFirstResponse makes the two failed stores refuse connections a little later than the
// remaining store responds.
func (b *bed) refuseAfterFirstResponse() {
	ranked := b.queryOrder("k")
	refuse := storetest.Fail(quorum.Undelivered(errors.New("connection refused")))
	b.inject(storetest.Always(storetest.Latency(time.Millisecond)), ranked[0])
	b.inject(storetest.Always(storetest.Latency(2*time.Millisecond), refuse), ranked[1], ranked[2])
}

// The Locker has seen both stores fail before the checked attempts begin.
func TestSingleAttemptReportsAKnownOutage(t *testing.T) {
	for _, order := range []quorum.Order{quorum.QuorumAtOnce, quorum.FirstThenRest, quorum.InOrder, quorum.AllAtOnce} {
		t.Run(order.String(), func(t *testing.T) {
			duringOutageWithWaiter(t, func(t *testing.T, b *bed) {
				b.refuseAfterFirstResponse()
				l := b.locker(quorum.AskOrder(order))
				if _, err := l.TryAcquire(t.Context(), "other", quorum.AskOrder(quorum.AllAtOnce)); !errors.Is(err, quorum.ErrNoQuorum) {
					t.Errorf("TryAcquire of another key = %v", err)
				}
				for n := range 3 {
					time.Sleep(10 * time.Second)
					if _, err := l.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrNoQuorum) {
						t.Errorf("the lock is free and two of three stores have failed, but attempt %d = %v", n, err)
					}
				}
			})
		})
	}
}

// Each attempt uses a new Locker, as each run of the CLI does, so no later attempt corrects its error.
func TestFirstAttemptOfALockerReportsAnOutage(t *testing.T) {
	duringOutageWithWaiter(t, func(t *testing.T, b *bed) {
		b.refuseAfterFirstResponse()
		for n := range 3 {
			if _, err := b.locker().TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Errorf("the lock is free and two of three stores refuse connections, but attempt %d = %v", n, err)
			}
			time.Sleep(10 * time.Second)
		}
	})
}
