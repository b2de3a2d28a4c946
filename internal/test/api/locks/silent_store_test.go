package locks_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// Each request of the holder follows a round that still awaits the silent store.
func TestSilentStoreDelaysNoRequestOfAHolder(t *testing.T) {
	for silent := range 3 {
		t.Run(fmt.Sprint("store ", silent), func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				ctx := t.Context()
				reader, other := testbed.Must(t, b.Locker(), "k", quorum.Shared()), testbed.Must(t, b.Locker(), "k", quorum.Shared())
				b.Settle()
				b.Hang(silent)
				expectPrompt := func(what string, want error, call func() error) {
					began := time.Now()
					if err := call(); !errors.Is(err, want) {
						t.Fatalf("%s = %v, want %v", what, err, want)
					}
					testbed.Within(t, what, time.Since(began), 0, 100*time.Millisecond)
				}
				var writer *quorum.Lease
				promote := func() (err error) { writer, err = reader.Promote(ctx); return err }
				for range 3 {
					expectPrompt("Extend", nil, func() error { return reader.Extend(ctx, 15*time.Second) })
				}
				expectPrompt("Promote with another reader", quorum.ErrHeld, promote)
				expectPrompt("Release", nil, func() error { return other.Release(ctx) })
				expectPrompt("Promote", nil, promote)
				expectPrompt("Extend", nil, func() error { return writer.Extend(ctx, 15*time.Second) })
				expectPrompt("Demote", nil, func() error { return writer.Demote(ctx) })
				b.Heal(silent)
			})
		})
	}
}
