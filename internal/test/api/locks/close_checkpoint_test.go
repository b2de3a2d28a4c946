package locks_test

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/recipes/partition"
)

type lockedFunc = func(context.Context, *quorum.Lease) error

// allRunners adds the runners that choose their own key to testbed.LockRunners.
func allRunners() map[string]func(context.Context, *quorum.Locker, lockedFunc) error {
	runners := maps.Clone(testbed.LockRunners)
	runners["Slots.Do"] = func(ctx context.Context, l *quorum.Locker, fn lockedFunc) error {
		slots, _ := l.Slots("k", 1)
		return slots.Do(ctx, func(ctx context.Context, slot *quorum.Slot) error {
			return errors.Join(fn(ctx, slot.Lease()), slot.Context().Err())
		})
	}
	runners["partition.Run"] = func(ctx context.Context, l *quorum.Locker, fn lockedFunc) error {
		return partition.Run(ctx, l, "k", []string{"0"}, func(ctx context.Context, _ string, lease *quorum.Lease) error { return fn(ctx, lease) })
	}
	runners["Do with a promotion during Close"] = func(ctx context.Context, l *quorum.Locker, fn lockedFunc) error {
		return l.Do(ctx, "k", func(ctx context.Context, reader *quorum.Lease) error {
			<-ctx.Done()
			writer, err := reader.Promote(reader.Context())
			if err != nil {
				return err
			}
			return fn(ctx, writer)
		}, quorum.Shared())
	}
	return runners
}

func TestLastCheckpointIsSavedWhileCloseWaits(t *testing.T) {
	for name, run := range allRunners() {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l, result := b.Locker(), make(chan error)
				var key string
				go func() { // exits after Close
					result <- run(t.Context(), l, func(ctx context.Context, lease *quorum.Lease) error {
						<-ctx.Done()
						time.Sleep(20 * time.Second) // longer than the TTL
						key = lease.Key()
						return lease.SetValue(lease.Context(), "last")
					})
				}()
				time.Sleep(10 * time.Second)
				if err := l.Close(t.Context()); err != nil {
					t.Errorf("Close: %v", err)
				}
				var want error
				if runsUntilClosed := name == "Elect" || name == "partition.Run"; runsUntilClosed {
					want = quorum.ErrClosed
				}
				if err := <-result; !errors.Is(err, want) {
					t.Errorf("the call returned %v, want %v", err, want)
				}
				b.CheckEmpty(key)
				if saved, err := b.Locker().Value(t.Context(), key); saved != "last" {
					t.Errorf("the successor reads %q, %v", saved, err)
				}
			})
		})
	}
}

func TestLeaseEndsWhenCloseStopsWaiting(t *testing.T) {
	for name, run := range allRunners() {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l, leases := b.Locker(), make(chan *quorum.Lease)
				go run(t.Context(), l, func(_ context.Context, lease *quorum.Lease) error { // exits after Close
					leases <- lease
					<-leases
					return nil
				})
				defer close(leases)
				time.Sleep(10 * time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if err := l.Close(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Close = %v", err)
				}
				lease := <-leases
				lost, ok := errors.AsType[*quorum.LostError](lease.Err())
				if !ok || lost.Reason != quorum.LostClosed || lease.Remaining() > 0 || lease.Context().Err() == nil {
					t.Errorf("the lease is no longer renewed, but has the error %v and %v left", lease.Err(), lease.Remaining())
				}
			})
		})
	}
}

func TestDoNamesCloseAsTheCauseOfACancellation(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		time.AfterFunc(time.Second, func() { _ = l.Close(t.Context()) })
		err := l.Do(t.Context(), "k", func(ctx context.Context, _ *quorum.Lease) error { <-ctx.Done(); return ctx.Err() })
		if got := testbed.MatchedErrors(err); got != "ErrClosed Canceled" || errors.Is(err, quorum.ErrNotRun) {
			t.Errorf("Do = %v, which matches %s", err, got)
		}
	})
}
