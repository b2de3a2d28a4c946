package recovery_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestCrashedWriterDelaysReadersByAtMostItsTTL(t *testing.T) {
	for _, stores := range []int{1, 3} {
		for _, ttl := range []time.Duration{2 * time.Second, 15 * time.Second, time.Minute} {
			t.Run(fmt.Sprintf("%d stores, TTL %v", stores, ttl), func(t *testing.T) {
				testbed.InBubble(t, stores, func(t *testing.T, b *testbed.Bed) {
					testbed.Must(t, b.Locker(), "k", quorum.Shared())
					writer, inject := b.RemoteLocker(quorum.TTL(ttl))
					testbed.AcquireLater(t.Context(), writer)
					time.Sleep(5 * time.Second)
					inject(storetest.Always(storetest.Hang()))
					defer inject()
					reader := b.Locker()
					if _, err := reader.TryAcquire(t.Context(), "k", quorum.Shared()); !errors.Is(err, quorum.ErrHeld) {
						t.Fatalf("TryAcquire behind the writer = %v, want ErrHeld", err)
					}
					testbed.Must(t, reader, "k", quorum.Shared(), quorum.Wait(ttl))
				})
			})
		}
	}
}

// A writer outlives its queue entry many times over, while new readers keep trying to overtake it.
func TestLiveWriterIsNotOvertakenByReaders(t *testing.T) {
	for _, c := range []struct {
		ttl, roundTrip time.Duration
		ahead          int // the more writers are ahead, the more rarely a writer polls
	}{
		{200 * time.Millisecond, time.Millisecond, 0},
		{2 * time.Second, 300 * time.Millisecond, 0},
		{2 * time.Second, time.Millisecond, 20},
		{15 * time.Second, 900 * time.Millisecond, 0},
		{15 * time.Second, 1200 * time.Millisecond, 0},
	} {
		t.Run(fmt.Sprintf("TTL %v, round trip %v, %d ahead", c.ttl, c.roundTrip, c.ahead), func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				first := testbed.Must(t, b.Locker(), "k", quorum.Shared())
				others, leave := context.WithCancel(t.Context())
				defer leave()
				for range c.ahead {
					testbed.AcquireLater(others, b.Locker())
				}
				b.Settle()
				writer, inject := b.RemoteLocker(quorum.TTL(c.ttl))
				inject(storetest.Always(storetest.Latency(c.roundTrip/2), storetest.LateReply(c.roundTrip/2)))
				written := testbed.AcquireLater(t.Context(), writer, quorum.Wait(5*time.Minute))
				time.Sleep(5 * time.Second)
				leave()
				// This reader has queued behind the writer, and gets a turn as soon as the writer's entries expire.
				read := testbed.AcquireLater(t.Context(), b.Locker(), quorum.Shared())
				select {
				case err := <-read:
					t.Fatalf("a reader has overtaken the writer, or failed: %v", err)
				case <-time.After(max(3*c.ttl, 10*time.Second)):
				}
				if err := first.Release(t.Context()); err != nil {
					t.Fatal(err)
				}
				if err := errors.Join(<-written, <-read); err != nil {
					t.Error(err)
				}
				inject()
				time.Sleep(5 * time.Second) // for the calls in flight
			})
		})
	}
}
