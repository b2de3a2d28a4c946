package api_test

import (
	"errors"
	"strconv"
	"testing"

	"github.com/quorumlock/quorum"
)

// limitKeys also allows handovers.
func (b *bed) limitKeys(longest int) {
	for _, s := range b.spoil {
		s.Pretend(func(l *quorum.Limits) { l.Reach, l.MaxKey = quorum.ReachCluster, longest })
	}
	b.set = mustCombine(b.t, quorum.Consensus(), b.members()...)
}

func TestLeaseIsTransferredOnStoresWithShortKeys(t *testing.T) {
	for _, longest := range []int{24, 32, 40, 64} {
		t.Run(strconv.Itoa(longest), func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				b.limitKeys(longest)
				mustResume(t, b.locker(), mustMarshal(t, must(t, b.locker(), "k")))
			})
		})
	}
}

func TestLeaseStaysHeldIfKeysAreTooShortForATransfer(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.limitKeys(16)
		lease := must(t, b.locker(), "k")
		if _, err := lease.Marshal(); !errors.Is(err, quorum.ErrUnsupported) || lease.Err() != nil {
			t.Errorf("Marshal = %v, and the lease reports %v; want ErrUnsupported and a held lease", err, lease.Err())
		}
	})
}
