package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// Readers query the stores concurrently, so each is rejected once before it is parked.
func TestWaiterThatWasRejectedBeforeItWasParkedReportsAnOutage(t *testing.T) {
	for name, queues := range map[string]bool{"with queues": true, "without queues": false} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				for _, s := range b.spoil {
					s.Pretend(func(l *quorum.Limits) { l.Queues = queues })
				}
				holder := must(t, b.lockerFor(threeStores), "k")
				waiting := b.view()
				waiting.inject(storetest.Always(storetest.Latency(10*time.Millisecond)), 0, 1, 2)
				l := waiting.lockerFor(threeStores)
				waits := []time.Duration{2 * time.Minute, time.Minute, time.Minute}
				errs := make(chan error, len(waits))
				for _, wait := range waits {
					go func() {
						_, err := l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Wait(wait))
						errs <- err
					}()
					time.Sleep(time.Millisecond)
				}
				time.Sleep(3 * time.Second)
				waiting.down(0, 1, 2)
				if err := holder.Release(t.Context()); err != nil {
					t.Fatal(err)
				}
				for range waits {
					if err := <-errs; errors.Is(err, quorum.ErrHeld) || !errors.Is(err, quorum.ErrNoQuorum) {
						t.Errorf("the lock has been free and all stores unreachable for 57s, but Acquire = %v", err)
					}
				}
			})
		})
	}
}
