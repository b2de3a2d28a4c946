package locks_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// The library's own use of a context during the wait says nothing about the holder.
func TestCloseDoesNotWaitForTheHolderOfASlotWithoutAContext(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		first, err := testbed.MustSlots(t, b.Locker(), 1).Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, func() { _ = first.Release(t.Context()) })
		l := b.Locker()
		slot, err := testbed.MustSlots(t, l, 1).Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		b.Settle()
		go l.Close(t.Context()) // exits when the locks are released
		synctest.Wait()
		for _, lease := range slot.Leases() {
			b.CheckEmpty(lease.Key())
		}
	})
}
