package locks_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

type heldLock interface {
	Context() context.Context
	Release(context.Context) error
}

func TestCloseGivesAHolderTimeToStop(t *testing.T) {
	const s, never = time.Second, time.Hour
	lease := func(options ...quorum.Option) func(*testing.T, *quorum.Locker) (heldLock, error) {
		return func(t *testing.T, l *quorum.Locker) (heldLock, error) { return l.Acquire(t.Context(), "k", options...) }
	}
	group := func(t *testing.T, l *quorum.Locker) (heldLock, error) {
		return l.AcquireAll(t.Context(), []string{"j", "k"})
	}
	for name, c := range map[string]struct {
		acquire                 func(*testing.T, *quorum.Locker) (heldLock, error)
		stopping, timeout, want time.Duration
	}{
		"lease":          {lease(), s, never, s},
		"group":          {group, s, never, s},
		"no release":     {lease(), never, never, 3 * s},
		"long margin":    {lease(quorum.Margin(5 * s)), never, never, 5 * s},
		"short deadline": {lease(), never, 2 * s, s},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l := b.Locker()
				held, err := c.acquire(t, l)
				if err != nil {
					t.Fatal(err)
				}
				var all sync.WaitGroup
				defer all.Wait()
				all.Go(func() {
					<-held.Context().Done()
					time.Sleep(c.stopping)
					if err := held.Release(t.Context()); !errors.Is(err, quorum.ErrLost) {
						t.Errorf("Release = %v, want ErrLost", err)
					}
				})
				b.Settle()
				start := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				for range 2 {
					all.Go(func() {
						if err := l.Close(ctx); err != nil {
							t.Errorf("Close: %v", err)
						}
						testbed.Within(t, "Close", time.Since(start), c.want, c.want)
					})
				}
				testbed.Must(t, b.Locker(), "k")
				testbed.Within(t, "the handover", time.Since(start), c.want, c.want+100*time.Millisecond)
				all.Wait() // before ctx is canceled, because Close may still be releasing another key
				if len(b.EventsOf(quorum.EventLost)) == 0 {
					t.Error("no event has reported the loss")
				}
			})
		})
	}
}

func TestCloseDoesNotWaitForItsCallerOrAHolderWithoutAContext(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		testbed.Must(t, l, "other")
		start := time.Now()
		if err := l.Close(testbed.Must(t, l, "k").Context()); err != nil {
			t.Errorf("Close: %v", err)
		}
		testbed.Within(t, "Close", time.Since(start), 0, 0)
		b.CheckEmpty("k")
		b.CheckEmpty("other")
	})
}

func TestCloseWithoutADeadlineKeepsTheLockOfARunningFunction(t *testing.T) {
	const stopping = 40 * time.Second
	for name, run := range testbed.LockRunners {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l := b.Locker()
				var all sync.WaitGroup
				defer all.Wait()
				all.Go(func() {
					_ = run(t.Context(), l, func(ctx context.Context, _ *quorum.Lease) error {
						<-ctx.Done()
						time.Sleep(stopping)
						return nil
					})
				})
				b.Settle()
				start := time.Now()
				all.Go(func() {
					if err := l.Close(t.Context()); err != nil {
						t.Errorf("Close: %v", err)
					}
				})
				testbed.Must(t, b.Locker(), "k")
				testbed.Within(t, "the handover", time.Since(start), stopping, stopping+time.Second)
			})
		})
	}
}

func TestJobThatOutlastsCloseDuringAChangeIsRecorded(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		l, result := r.Client(), make(chan error, 1)
		go func() { // exits when the job has stopped
			result <- l.Once(t.Context(), "job", "1", func(ctx context.Context, _ *quorum.Lease) error {
				<-ctx.Done()
				time.Sleep(40 * time.Second)
				return nil
			})
		}()
		time.Sleep(time.Second)
		go l.Close(t.Context()) // exits with the job
		time.Sleep(20 * time.Second)
		r.Advance(0, quorum.ChangeDone)
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}
