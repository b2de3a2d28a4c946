package locks_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestCloseDuringResumeLeavesTheLockFreeOrResumable(t *testing.T) {
	for delay := 5 * time.Millisecond; delay < 80*time.Millisecond; delay += 10 * time.Millisecond {
		t.Run(delay.String(), func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				b.AllowHandovers()
				data := testbed.MustMarshal(t, testbed.Must(t, b.Locker(), "k"))
				b.Inject(storetest.Always(storetest.LateReply(10*time.Millisecond)), 0, 1, 2)
				l := b.Locker()
				go func() { _, _ = l.Resume(t.Context(), data) }() // exits with Close at the latest
				time.Sleep(delay)
				if err := l.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
				b.Settle()
				_, err := b.Locker().Resume(t.Context(), data)
				if errors.Is(err, quorum.ErrNotHeld) {
					b.CheckEmpty("k")
				} else if err != nil {
					t.Error(err)
				}
			})
		})
	}
}
