package primitives_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// wantPrompt fails if f waits for a timeout. The stores that work respond without delay in virtual time.
func wantPrompt(t *testing.T, what string, f func() error) {
	t.Helper()
	began := time.Now()
	if err := f(); err != nil {
		t.Errorf("%s: %v", what, err)
	}
	testbed.Within(t, what, time.Since(began), 0, 100*time.Millisecond)
}

func TestDeletionDoesNotWaitForAHungStore(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		lease := testbed.Must(t, b.Locker(), "k")
		b.Hang(2)
		for range 2 {
			wantPrompt(t, "a write", func() error { return lease.SetValue(t.Context(), "row 1200") })
			wantPrompt(t, "a deletion", func() error { return lease.SetValue(t.Context(), "") })
		}
	})
}

func TestWriteWithAVolatileMinorityDoesNotWaitForAHungStore(t *testing.T) {
	inVolatileBubble(t, "vdd", func(t *testing.T, b volatileBed) {
		b.Hang(2)
		lease := testbed.Must(t, b.client(0, 1, 2), "k")
		if err := lease.SetValue(t.Context(), "row 1"); err != nil { // it waits to learn whether the hung store is volatile
			t.Fatal(err)
		}
		wantPrompt(t, "a later write", func() error { return lease.SetValue(t.Context(), "row 1200") })
	})
}

func TestReadOfAnExpiringValueDoesNotWaitForAHungStore(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.StoreExpiring("k", "row 1200", 30*24*time.Hour, 0, 1, 2)
		b.Hang(2)
		l := b.Locker()
		wantPrompt(t, "a read", func() error { _, err := l.Value(t.Context(), "k"); return err })
	})
}
