package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// A call to a store that ignores its context never returns, so only its timeout shows the failure.
func TestWaiterReportsAnOutageOfStoresThatIgnoreTheirContext(t *testing.T) {
	freeze := storetest.On(lockCalls, storetest.Freeze())
	for name, later := range map[string]storetest.Rule{"the others refuse": refuseConnections(), "the others freeze": freeze} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				holder := must(t, b.locker(), "k")
				b.settle()
				ranked, waiting := b.queryOrder("k"), b.view()
				l := b.lockerOf(mustCombine(t, quorum.Consensus(), waiting.members()...))
				waiting.inject(freeze, ranked[2])
				time.AfterFunc(5*time.Second, func() { waiting.inject(later, ranked[0], ranked[1]) })
				time.AfterFunc(2*time.Minute, func() { _ = holder.Release(t.Context()) })
				if _, err := l.Acquire(t.Context(), "k", quorum.Wait(5*time.Minute)); !errors.Is(err, quorum.ErrNoQuorum) {
					t.Errorf("the lock is free and every store has failed for minutes, but Acquire = %v", err)
				}
				waiting.heal(0, 1, 2)
				for _, s := range waiting.spoil {
					s.Thaw()
				}
				time.Sleep(time.Minute)
			})
		})
	}
}
