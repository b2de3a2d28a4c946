package api_test

import (
	"fmt"
	"testing"
	"time"
)

func TestValueThatAnEarlierReleaseDeletedDoesNotReturn(t *testing.T) {
	const retention = 30 * 24 * time.Hour
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.storeExpiring("k", "row 1200", retention, 0, 1, 2)
		l := b.locker()
		if _, err := l.Value(t.Context(), "k"); err != nil { // removes the expiry
			t.Fatal(err)
		}
		r := b.request("k")
		r.Keep = retention
		for i := range 2 { // release 959f074e deletes the value, and the write ends before it reaches the slowest store
			if _, _, err := b.memory[i].SwapValue(t.Context(), r, b.entry(i, "k"), fmt.Sprintf("2 1 1 %d ", time.Now().Add(retention).Unix())); err != nil {
				t.Fatal(err)
			}
		}
		b.down(0)
		for _, when := range []string{"after the deletion", "a month later"} {
			if got, err := l.Value(t.Context(), "k"); got != "" || err != nil {
				t.Errorf("%s, Value = %q, %v", when, got, err)
			}
			time.Sleep(retention + time.Hour)
		}
	})
}
