package membership_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// The superseded c is accepted before the page of b overturns the round. The request to a belongs to the next round.
func TestGrantOfAnOverturnedRoundGivesNoLowerToken(t *testing.T) {
	for _, order := range []quorum.Order{quorum.QuorumAtOnce, quorum.InOrder, quorum.FirstThenRest} {
		t.Run(order.String(), func(t *testing.T) {
			inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
				key, near := keyWithOrder(b, 2, 1, 0), b.LockerOf(withOtherC(b, emptyServer("c")))
				requireOneHolder(t, 2*time.Minute, 5*time.Second, near)
				last := b.AcquireAbove(near, key, 0)
				v := distantView(b, 300*time.Millisecond, 300*time.Millisecond)
				distant := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), v.Members()...))
				if lease, err := distant.TryAcquire(t.Context(), key, quorum.AskOrder(order)); err == nil && lease.Token() <= last {
					t.Errorf("token %d after %d", lease.Token(), last)
				}
			})
		})
	}
}
