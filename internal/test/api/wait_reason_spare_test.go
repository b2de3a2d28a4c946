package api_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// withAndWithoutSpare runs f with the order in which a waiter queues in one quorum, and with an
// order in which it queues in every store.
func withAndWithoutSpare(t *testing.T, f func(t *testing.T, b *bed, order quorum.Option)) {
	for name, order := range map[string]quorum.Order{"one quorum": quorum.QuorumAtOnce, "every store": quorum.FirstThenRest} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) { f(t, b, quorum.AskOrder(order)) })
		})
	}
}

func refuseConnections() storetest.Rule {
	return storetest.On(lockCalls, storetest.Fail(quorum.Undelivered(errors.New("connection refused"))))
}

// The third store recovers minutes before the second fails, so a quorum is available throughout.
func TestWaiterTriesARecoveredSpareStoreBeforeReportingAnOutage(t *testing.T) {
	withAndWithoutSpare(t, func(t *testing.T, b *bed, order quorum.Option) {
		holder := must(t, b.locker(), "k")
		b.settle()
		ranked, waiting := b.queryOrder("k"), b.view()
		l := b.lockerOf(mustCombine(t, quorum.Consensus(), waiting.members()...), order)
		waiting.inject(refuseConnections(), ranked[2])
		other := must(t, l, "other")
		b.settle()
		_ = other.Release(t.Context())
		b.settle()
		waiting.heal(ranked[2])
		result := make(chan error, 1)
		go func() {
			_, err := l.Acquire(t.Context(), "k", quorum.FailOnOutage(), quorum.Wait(time.Hour))
			result <- err
		}()
		time.Sleep(5*time.Minute + 123*time.Millisecond)
		waiting.inject(refuseConnections(), ranked[1])
		_ = holder.Release(t.Context())
		if err := <-result; err != nil {
			t.Errorf("the lock is free and two of three stores work, but Acquire = %v", err)
		}
		waiting.heal(0, 1, 2)
		time.Sleep(time.Minute)
	})
}

// The third store hangs for a minute before the second fails as the lock is released.
func TestWaiterReportsAnOutageThatIncludesAHungSpareStore(t *testing.T) {
	withAndWithoutSpare(t, func(t *testing.T, b *bed, order quorum.Option) {
		holder := must(t, b.locker(), "k")
		b.settle()
		ranked, waiting := b.queryOrder("k"), b.view()
		l := b.lockerOf(mustCombine(t, quorum.Consensus(), waiting.members()...), order)
		waiting.inject(storetest.On(lockCalls, storetest.Hang()), ranked[2])
		result := make(chan error, 1)
		go func() {
			_, err := l.Acquire(t.Context(), "k", quorum.Wait(time.Minute+900*time.Millisecond))
			result <- err
		}()
		time.Sleep(time.Minute)
		waiting.inject(refuseConnections(), ranked[1])
		_ = holder.Release(t.Context())
		if err := <-result; !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("the lock is free and two of three stores have failed, but Acquire = %v", err)
		}
		waiting.heal(0, 1, 2)
		time.Sleep(time.Minute)
	})
}

// The head of the local queue is still backing off from an outage when a later waiter wins.
func TestLockHeldLocallyIsNotReportedAsAnEarlierOutage(t *testing.T) {
	for name, options := range map[string][]quorum.Option{
		"default backoff": nil,
		"long backoff":    {quorum.Backoff(time.Minute, time.Minute)},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				l := b.locker(options...)
				b.acquireAbove(l, "other", 0)
				b.inject(refuseConnections(), 0, 1, 2)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go func() { _, _ = l.Acquire(ctx, "k") }()
				time.Sleep(10 * time.Second)
				b.heal(0, 1, 2)
				must(t, l, "k", quorum.FailOnOutage(), quorum.Wait(time.Minute))
				if _, err := l.Acquire(ctx, "k", quorum.Wait(50*time.Millisecond)); !errors.Is(err, quorum.ErrHeld) {
					t.Errorf("every store works and this Locker holds the lock, but Acquire = %v", err)
				}
			})
		})
	}
}
