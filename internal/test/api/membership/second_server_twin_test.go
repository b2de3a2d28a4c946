package membership_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// One client has the address of b in the DSN of c. The servers a and b are still a quorum for everyone.
func TestServerListedTwiceByOneClientKeepsVoting(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		right, wrong := b.Locker(), b.LockerOf(withOtherC(b, &testbed.Alias{Store: b.Memory[1], As: "c"}))
		failed := 0
		var last error
		for range 60 {
			countHolders(t, "other", wrong)
			lease, err := right.TryAcquire(t.Context(), "job")
			if err == nil {
				err = lease.Release(t.Context())
			}
			if err != nil {
				failed, last = failed+1, err
			}
			time.Sleep(5 * time.Second)
		}
		if failed > 0 {
			t.Errorf("%d of 60 calls of the correct client failed, the last with: %v", failed, last)
		}
	})
}
