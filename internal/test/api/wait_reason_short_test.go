package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// The lock is released before the wait is long enough to extend to the hung spare store.
func TestShortWaitReportsAnOutageThatIncludesAHungSpareStore(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		holder := must(t, b.locker(), "k")
		b.settle()
		ranked, waiting := b.queryOrder("k"), b.view()
		l := b.lockerOf(mustCombine(t, quorum.Consensus(), waiting.members()...))
		waiting.inject(storetest.On(lockCalls, storetest.Hang()), ranked[2])
		time.AfterFunc(500*time.Millisecond, func() {
			waiting.inject(refuseConnections(), ranked[1])
			_ = holder.Release(t.Context())
		})
		if _, err := l.Acquire(t.Context(), "k", quorum.Wait(1400*time.Millisecond)); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("the lock is free and two of three stores have failed, but Acquire = %v", err)
		}
		waiting.heal(0, 1, 2)
		time.Sleep(time.Minute)
	})
}
