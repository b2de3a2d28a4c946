package api_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// The reader arrives while the second writer waits for a release by the first.
func TestReaderDoesNotOvertakeAWriterThatWaitsForALocalHolder(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.addLatency()
		l := b.locker()
		b.acquireAbove(l, "other", 0)
		var order []string
		var all sync.WaitGroup
		start := func(name string, options ...quorum.Option) {
			all.Go(func() {
				lease, err := l.Acquire(t.Context(), "k", options...)
				if err != nil {
					t.Error(err)
					return
				}
				b.mu.Lock()
				order = append(order, name)
				b.mu.Unlock()
				time.Sleep(time.Second)
				_ = lease.Release(t.Context())
			})
		}
		start("first")
		time.Sleep(time.Millisecond)
		start("second")
		time.Sleep(12 * time.Millisecond)
		start("reader", quorum.Shared())
		all.Wait()
		if want := []string{"first", "second", "reader"}; !slices.Equal(order, want) {
			t.Errorf("served in the order %v, want %v", order, want)
		}
	})
}

// Two readers are in the stores' queues when an outage begins. The stores return just long enough
// for the first to acquire the lock, between two polls of the second.
func TestOutageIsReportedAfterAReaderWonDuringABriefRecovery(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		holder := must(t, b.lockerFor(threeStores), "k")
		b.settle()
		waiting := b.view()
		waiting.addLatency()
		l := waiting.lockerFor(threeStores)
		down := func() { waiting.inject(storetest.Always(storetest.Fail(nil)), 0, 1, 2) }
		var all sync.WaitGroup
		var once sync.Once
		won := make(chan struct{})
		for range 2 {
			all.Go(func() {
				if lease, err := l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Wait(5*time.Minute)); err == nil {
					down()
					once.Do(func() { close(won) })
					_ = lease.Release(t.Context())
				}
			})
			time.Sleep(time.Millisecond)
		}
		time.Sleep(400 * time.Millisecond)
		down()
		time.Sleep(90 * time.Second) // the queue entries expire
		_ = holder.Release(t.Context())
		waiting.heal(0, 1, 2)
		<-won
		time.Sleep(time.Minute)
		if _, err := l.Acquire(t.Context(), "k", quorum.Wait(time.Minute)); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("the lock is free and every store has failed for two minutes, but Acquire = %v", err)
		}
		begin := time.Now()
		_, err := l.Acquire(t.Context(), "k", quorum.FailOnOutage(), quorum.Wait(time.Minute))
		if took := time.Since(begin); !errors.Is(err, quorum.ErrNoQuorum) || took > 5*time.Second {
			t.Errorf("with FailOnOutage, Acquire = %v after %v", err, took)
		}
		all.Wait()
		waiting.heal(0, 1, 2)
		time.Sleep(time.Minute)
	})
}
