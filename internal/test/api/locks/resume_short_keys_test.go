package locks_test

import (
	"errors"
	"strconv"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// limitKeys also allows handovers.
func limitKeys(b *testbed.Bed, longest int) {
	for _, s := range b.Spoil {
		s.Pretend(func(l *quorum.Limits) { l.Reach, l.MaxKey = quorum.ReachCluster, longest })
	}
	b.Set = testbed.MustCombine(b.T, quorum.Consensus(), b.Members()...)
}

func TestLeaseIsTransferredOnStoresWithShortKeys(t *testing.T) {
	for _, longest := range []int{24, 32, 40, 64} {
		t.Run(strconv.Itoa(longest), func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				limitKeys(b, longest)
				testbed.MustResume(t, b.Locker(), testbed.MustMarshal(t, testbed.Must(t, b.Locker(), "k")))
			})
		})
	}
}

func TestLeaseStaysHeldIfKeysAreTooShortForATransfer(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		limitKeys(b, 16)
		lease := testbed.Must(t, b.Locker(), "k")
		if _, err := lease.Marshal(); !errors.Is(err, quorum.ErrUnsupported) || lease.Err() != nil {
			t.Errorf("Marshal = %v, and the lease reports %v; want ErrUnsupported and a held lease", err, lease.Err())
		}
	})
}
