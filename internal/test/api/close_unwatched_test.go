package api_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// The library's own use of a context during the wait says nothing about the holder.
func TestCloseDoesNotWaitForTheHolderOfASlotWithoutAContext(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		first, err := mustSlots(t, b.locker(), 1).Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, func() { _ = first.Release(t.Context()) })
		l := b.locker()
		slot, err := mustSlots(t, l, 1).Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		b.settle()
		go l.Close(t.Context()) // exits when the locks are released
		synctest.Wait()
		for _, lease := range slot.Leases() {
			b.checkEmpty(lease.Key())
		}
	})
}
