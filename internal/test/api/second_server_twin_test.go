package api_test

import (
	"testing"
	"time"
)

// One client has the address of b in the DSN of c. The servers a and b are still a quorum for everyone.
func TestServerListedTwiceByOneClientKeepsVoting(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *bed) {
		right, wrong := b.locker(), b.lockerOf(b.withOtherC(&alias{b.memory[1], "c"}))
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
