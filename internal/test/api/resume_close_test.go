package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func TestCloseDuringResumeLeavesTheLockFreeOrResumable(t *testing.T) {
	for delay := 5 * time.Millisecond; delay < 80*time.Millisecond; delay += 10 * time.Millisecond {
		t.Run(delay.String(), func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				b.allowHandovers()
				data := mustMarshal(t, must(t, b.locker(), "k"))
				b.inject(storetest.Always(storetest.LateReply(10*time.Millisecond)), 0, 1, 2)
				l := b.locker()
				go func() { _, _ = l.Resume(t.Context(), data) }() // exits with Close at the latest
				time.Sleep(delay)
				if err := l.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
				b.settle()
				_, err := b.locker().Resume(t.Context(), data)
				if errors.Is(err, quorum.ErrNotHeld) {
					b.checkEmpty("k")
				} else if err != nil {
					t.Error(err)
				}
			})
		})
	}
}
