package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func TestShortLivedReaderFreesADeletion(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		l := b.locker()
		saveValue(t, l, "k", "row 1200")
		b.settle()
		b.down(2)
		saveValue(t, l, "k", "")
		time.Sleep(time.Minute)
		b.up(2)
		b.inject(storetest.Always(storetest.Latency(time.Millisecond)), 0, 1, 2)
		for range 3 {
			b.shortLived(func(l *quorum.Locker) {
				if _, err := l.Value(t.Context(), "k"); err != nil {
					t.Fatal(err)
				}
			})
		}
		time.Sleep(31 * 24 * time.Hour)
		if entry := b.entry(0, "k"); entry != "" {
			t.Errorf("the store still has %q", entry)
		}
	})
}

func TestFailedWriteDoesNotAppearAfterAHolderHasReadNoValue(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		l, links := b.faultyValuesClient()
		lease := must(t, l, "k")
		links[1].readOnly.Store(true)
		links[2].readOnly.Store(true)
		if err := lease.SetValue(t.Context(), "row 1200"); err == nil {
			t.Fatal("a write to one store succeeded")
		}
		_ = lease.Release(t.Context())
		read := func(when string) {
			lease := must(t, b.locker(), "k")
			defer lease.Release(t.Context())
			if got, err := lease.Value(t.Context()); got != "" || err != nil {
				t.Errorf("%s, Value = %q, %v", when, got, err)
			}
		}
		b.down(0)
		read("after the failed write")
		time.Sleep(31 * 24 * time.Hour)
		b.up(0)
		b.down(2)
		read("a month later")
	})
}
