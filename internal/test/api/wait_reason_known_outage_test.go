package api_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// Nobody holds the lock. Two stores have hung for a minute, and another client waits in the queue
// of the third. The second local waiter becomes the head shortly before it gives up.
func TestQueueEntryInTheLastStoreDoesNotHideAKnownOutage(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		holder := must(t, b.locker(), "k")
		b.settle()
		ranked, l := b.queryOrder("k"), b.locker()
		var waiters sync.WaitGroup
		waiters.Go(func() { _, _ = b.locker().Acquire(t.Context(), "k", quorum.Wait(2*time.Minute)) })
		b.settle()
		b.inject(storetest.On(lockCalls, storetest.Hang()), ranked[1], ranked[2])
		_ = holder.Release(t.Context())
		waiters.Go(func() { _, _ = l.Acquire(t.Context(), "k", quorum.Wait(time.Minute)) })
		time.Sleep(time.Millisecond)
		if _, err := l.Acquire(t.Context(), "k", quorum.Wait(time.Minute+500*time.Millisecond)); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("the lock is free and two of three stores have hung for a minute, but Acquire = %v", err)
		}
		waiters.Wait()
		b.heal(0, 1, 2)
		time.Sleep(time.Minute)
	})
}
