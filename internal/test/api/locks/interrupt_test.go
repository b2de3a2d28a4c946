package locks_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// interruptible lists the operations that report an outage. held is a lease of l.
var interruptible = map[string]func(ctx context.Context, l *quorum.Locker, held *quorum.Lease) error{
	"Acquire": func(ctx context.Context, l *quorum.Locker, _ *quorum.Lease) error {
		return testbed.ErrorOf(l.Acquire(ctx, "k"))
	},
	"Acquire behind a local waiter": func(ctx context.Context, l *quorum.Locker, _ *quorum.Lease) error {
		first, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		go func() { _, _ = l.Acquire(first, "k") }() // exits when the second call has returned
		time.Sleep(time.Microsecond)
		return testbed.ErrorOf(l.Acquire(ctx, "k"))
	},
	"AcquireAll": func(ctx context.Context, l *quorum.Locker, _ *quorum.Lease) error {
		_, err := l.AcquireAll(ctx, []string{"k1", "k2"})
		return err
	},
	"Elect": func(ctx context.Context, l *quorum.Locker, _ *quorum.Lease) error {
		return l.Elect(ctx, "k", func(context.Context, *quorum.Lease) error { return nil })
	},
	"Slots": func(ctx context.Context, l *quorum.Locker, _ *quorum.Lease) error {
		slots, err := l.Slots("k", 2)
		if err == nil {
			_, err = slots.Acquire(ctx)
		}
		return err
	},
	"Value": func(ctx context.Context, l *quorum.Locker, _ *quorum.Lease) error {
		_, err := l.Value(ctx, "k")
		return err
	},
	"SetValue": func(ctx context.Context, _ *quorum.Locker, held *quorum.Lease) error { return held.SetValue(ctx, "v") },
	"Leader": func(ctx context.Context, l *quorum.Locker, _ *quorum.Lease) error {
		_, err := l.Leader(ctx, "k")
		return err
	},
	"Check": func(ctx context.Context, l *quorum.Locker, _ *quorum.Lease) error { return l.Check(ctx) },
	"Init":  func(ctx context.Context, l *quorum.Locker, _ *quorum.Lease) error { return l.Init(ctx) },
}

func TestCancellationOnHealthyStoresIsNotAnOutage(t *testing.T) {
	for name, operation := range interruptible {
		t.Run(name, func(t *testing.T) {
			// The later instants interrupt the second and third round of requests.
			for _, after := range []time.Duration{time.Millisecond, 50 * time.Millisecond, 150 * time.Millisecond, 250 * time.Millisecond} {
				for _, want := range []string{"Canceled", "DeadlineExceeded"} {
					testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
						l := b.Locker()
						held := testbed.Must(t, l, "held")
						b.Settle()
						for _, s := range b.Spoil {
							s.Set(storetest.Always(storetest.Latency(100 * time.Millisecond)))
						}
						ctx, cancel := context.WithCancel(t.Context())
						defer cancel()
						if want == "Canceled" {
							time.AfterFunc(after, cancel)
						} else {
							ctx, cancel = context.WithTimeout(ctx, after)
							defer cancel()
						}
						err := operation(ctx, l, held)
						got := testbed.MatchedErrors(err)
						if mayFinish := after > 100*time.Millisecond; got != want && !(mayFinish && (err == nil || got == "ErrNotHeld" || got == "ErrHeld "+want)) {
							t.Errorf("after %v: %v matches %q, want %q", after, err, got, want)
						}
					})
				}
			}
		})
	}
}

func TestCancellationDuringAnOutageMatchesBothErrors(t *testing.T) {
	for name, operation := range interruptible {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l := b.Locker()
				held := testbed.Must(t, l, "held")
				b.Settle()
				b.Spoil[0].Set(storetest.Always(storetest.Fail(nil)))
				b.Spoil[1].Set(storetest.Always(storetest.Fail(nil)))
				b.Spoil[2].Set(storetest.Always(storetest.Hang()))
				ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
				defer cancel()
				if err := operation(ctx, l, held); testbed.MatchedErrors(err) != "ErrNoQuorum DeadlineExceeded" {
					t.Errorf("%v matches %q", err, testbed.MatchedErrors(err))
				}
			})
		})
	}
}

func TestStoresThatExceedTheCallLimitAreAnOutageDespiteCancellation(t *testing.T) {
	for _, name := range []string{"Acquire", "Value"} {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			for _, s := range b.Spoil {
				s.Set(storetest.Always(storetest.Hang()))
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			if err := interruptible[name](ctx, b.Locker(), nil); testbed.MatchedErrors(err) != "ErrNoQuorum DeadlineExceeded" {
				t.Errorf("%s: %v matches %q", name, err, testbed.MatchedErrors(err))
			}
		})
	}
}

// Until a request times out, a hung store looks like the slow ones of
// TestCancellationOnHealthyStoresIsNotAnOutage. Only Wait treats a missing response as an outage.
func TestShortDeadlineDoesNotTakeHungStoresForAnOutage(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		testbed.Must(t, l, "held")
		b.Settle()
		b.Hang(0, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := l.Acquire(ctx, "k"); testbed.MatchedErrors(err) != "DeadlineExceeded" {
			t.Errorf("with a deadline: %v matches %q", err, testbed.MatchedErrors(err))
		}
		if _, err := l.Acquire(t.Context(), "other", quorum.Wait(100*time.Millisecond)); testbed.MatchedErrors(err) != "ErrNoQuorum DeadlineExceeded" {
			t.Errorf("with Wait: %v matches %q", err, testbed.MatchedErrors(err))
		}
	})
}
