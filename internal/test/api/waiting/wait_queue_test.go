package waiting_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// The reader arrives while the second writer waits for a release by the first.
func TestReaderDoesNotOvertakeAWriterThatWaitsForALocalHolder(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.AddLatency()
		l := b.Locker()
		b.AcquireAbove(l, "other", 0)
		var order []string
		var all sync.WaitGroup
		start := func(name string, options ...quorum.Option) {
			all.Go(func() {
				lease, err := l.Acquire(t.Context(), "k", options...)
				if err != nil {
					t.Error(err)
					return
				}
				b.Mu.Lock()
				order = append(order, name)
				b.Mu.Unlock()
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
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		holder := testbed.Must(t, b.LockerFor(testbed.ThreeStores), "k")
		b.Settle()
		waiting := b.View()
		waiting.AddLatency()
		l := waiting.LockerFor(testbed.ThreeStores)
		down := func() { waiting.Inject(storetest.Always(storetest.Fail(nil)), 0, 1, 2) }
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
		waiting.Heal(0, 1, 2)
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
		waiting.Heal(0, 1, 2)
		time.Sleep(time.Minute)
	})
}

// The writer and the second reader call Acquire while the first reader's attempt is in progress.
func TestReaderDoesNotOvertakeALocalWriter(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.Inject(storetest.Always(storetest.Latency(5*time.Millisecond)), 0, 1, 2)
		l := b.Locker()
		b.AcquireAbove(l, "other", 0)
		var tokens [3]int64
		var callers sync.WaitGroup
		for n, options := range [][]quorum.Option{{quorum.Shared()}, nil, {quorum.Shared()}} {
			callers.Go(func() {
				lease, err := l.Acquire(t.Context(), "k", options...)
				if err != nil {
					t.Error(err)
					return
				}
				tokens[n] = lease.Token()
				time.Sleep(time.Second)
				if err := lease.Release(t.Context()); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(time.Millisecond)
		}
		callers.Wait()
		if !slices.IsSorted(tokens[:]) {
			t.Errorf("a reader, a writer and a reader called in this order and got the tokens %v", tokens)
		}
	})
}

// The first request of the second reader to each store has an unknown outcome, so the reader gets
// no ticket and its rollback leaves tombstones. All later requests succeed.
func TestParkedReaderIsNotRejectedByItsOwnTombstones(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		holder := testbed.Must(t, b.Locker(), "k")
		b.Settle()
		waiting := b.View()
		l := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), waiting.Members()...))
		for _, s := range waiting.Spoil {
			var failed atomic.Bool
			once := func(c storetest.Call) bool { return strings.Contains(c.Request.Label, "second") && !failed.Swap(true) }
			s.Set(storetest.On(once, storetest.Fail(nil)), storetest.Always(storetest.Latency(10*time.Millisecond)))
		}
		time.AfterFunc(2*time.Second, func() { _ = holder.Release(t.Context()) })
		go func() { _, _ = l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Wait(time.Second)) }()
		time.Sleep(time.Millisecond)
		if _, err := l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Label("second"), quorum.Wait(12*time.Second)); err != nil {
			t.Errorf("all stores work and the lock has been free for ten seconds, but Acquire = %v", err)
		}
	})
}

// The second reader is parked without a ticket because the first store refuses the connection. Both
// other stores grant their votes too late. The key is already watched, so no new watch makes
// the reader poll the two stores that work.
func TestParkedReaderPollsTheStoresThatGrantedItsFailedAttempt(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		ranked, l := b.QueryOrder("k"), b.Locker()
		watched := testbed.Must(t, l, "k")
		time.Sleep(2 * time.Second)
		_ = watched.Release(t.Context())
		time.Sleep(10 * time.Millisecond)
		b.Inject(testbed.RefuseConnections(), ranked[1], ranked[2])
		_, _ = l.TryAcquire(t.Context(), "other", quorum.AskOrder(quorum.AllAtOnce))
		b.Inject(storetest.On(testbed.LockCalls, storetest.Latency(5*time.Millisecond), testbed.RefuseConnections().Faults[0]), ranked[0])
		b.Inject(storetest.On(testbed.LockCalls, storetest.Latency(300*time.Millisecond)), ranked[1], ranked[2])
		time.AfterFunc(100*time.Millisecond, func() { b.Inject(storetest.Always(storetest.Latency(time.Millisecond)), ranked[1], ranked[2]) })
		var first sync.WaitGroup
		first.Go(func() {
			if lease, err := l.Acquire(t.Context(), "k", quorum.Shared()); err == nil {
				_ = lease.Release(t.Context())
			}
		})
		time.Sleep(time.Millisecond)
		if _, err := l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Wait(time.Minute)); err != nil {
			t.Errorf("two of three stores have worked for a minute and no writer exists, but Acquire = %v", err)
		}
		first.Wait()
		b.Heal(0, 1, 2)
		time.Sleep(time.Minute)
	})
}

// Two stores have failed recently, so the second reader gives up on them, and is parked, before its
// calls time out. The stores recover meanwhile, and the rollback leaves tombstones there.
func TestReaderParkedBeforeAnyRejectionIsNotRejectedByItsOwnTombstones(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		ranked, l := b.QueryOrder("k"), b.Locker()
		warmUp := testbed.Must(t, l, "k")
		b.Settle()
		_ = warmUp.Release(t.Context())
		b.Settle()
		b.Inject(storetest.On(testbed.LockCalls, storetest.Hang()), ranked[1], ranked[2])
		_, _ = l.TryAcquire(t.Context(), "other")
		time.Sleep(100 * time.Millisecond)
		b.Inject(storetest.On(testbed.LockCalls, storetest.Hang()), ranked[0])
		time.AfterFunc(900*time.Millisecond, func() { b.Inject(storetest.Always(storetest.Latency(10*time.Millisecond)), 0, 1, 2) })
		go func() {
			if first, err := l.Acquire(t.Context(), "k", quorum.Shared()); err == nil {
				_ = first.Release(t.Context())
			}
		}()
		time.Sleep(time.Millisecond)
		if _, err := l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Wait(12*time.Second)); err != nil {
			t.Errorf("all stores have worked for ten seconds and no writer exists, but Acquire = %v", err)
		}
		time.Sleep(time.Minute)
	})
}

// The stores grant the second reader's first request, but the responses are lost, and then the
// stores are unreachable until the reader has given up. It never gets a ticket.
func TestParkedReaderWithoutATicketRollsBackWhenItGivesUp(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(30 * time.Second))
		b.AcquireAbove(l, "k", 0)
		firstOfSecond := func(c storetest.Call) bool {
			return c.Verb == storetest.VerbAcquire && c.Request.Owner.Attempt == 1 && strings.Contains(c.Request.Label, "second")
		}
		for _, s := range b.Spoil {
			others := func(c storetest.Call) bool { return testbed.LockCalls(c) && !firstOfSecond(c) }
			s.Set(storetest.On(firstOfSecond, storetest.DropReply(nil)),
				storetest.On(others, storetest.Latency(10*time.Millisecond), testbed.RefuseConnections().Faults[0]))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 80*time.Millisecond)
		defer cancel()
		go func() { _, _ = l.Acquire(ctx, "k", quorum.Shared()) }()
		time.Sleep(time.Millisecond)
		if _, err := l.Acquire(ctx, "k", quorum.Shared(), quorum.Label("second")); err == nil {
			t.Fatal("Acquire succeeded during the outage")
		}
		b.Heal(0, 1, 2)
		if _, err := b.Locker().Acquire(t.Context(), "k", quorum.Wait(10*time.Second)); err != nil {
			t.Errorf("all stores have worked for ten seconds and nobody holds the lock, but Acquire = %v", err)
		}
	})
}
