package primitives_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

func TestValueThatAnEarlierReleaseDeletedDoesNotReturn(t *testing.T) {
	const retention = 30 * 24 * time.Hour
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.StoreExpiring("k", "row 1200", retention, 0, 1, 2)
		l := b.Locker()
		if _, err := l.Value(t.Context(), "k"); err != nil { // removes the expiry
			t.Fatal(err)
		}
		r := b.Request("k")
		r.Keep = retention
		for i := range 2 { // release 959f074e deletes the value, and the write ends before it reaches the slowest store
			if _, _, err := b.Memory[i].SwapValue(t.Context(), r, b.Entry(i, "k"), fmt.Sprintf("2 1 1 %d ", time.Now().Add(retention).Unix())); err != nil {
				t.Fatal(err)
			}
		}
		b.Down(0)
		for _, when := range []string{"after the deletion", "a month later"} {
			if got, err := l.Value(t.Context(), "k"); got != "" || err != nil {
				t.Errorf("%s, Value = %q, %v", when, got, err)
			}
			time.Sleep(retention + time.Hour)
		}
	})
}
