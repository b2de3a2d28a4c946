package api_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/soak"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// releaser is a lease or a slot.
type releaser interface{ Release(context.Context) error }

// acquireFunc waits for a lock or a slot on behalf of one client.
type acquireFunc func(context.Context) (releaser, error)

func plainLock(l *quorum.Locker) acquireFunc {
	return func(ctx context.Context) (releaser, error) { return l.Acquire(ctx, "plain") }
}

func mustSlots(tb testing.TB, l *quorum.Locker, n int) *quorum.Slots {
	tb.Helper()
	slots, err := l.Slots("pool", n)
	if err != nil {
		tb.Fatal(err)
	}
	return slots
}

func anySlot(tb testing.TB, l *quorum.Locker, n int, options ...quorum.Option) acquireFunc {
	slots := mustSlots(tb, l, n)
	return func(ctx context.Context) (releaser, error) { return slots.Acquire(ctx, options...) }
}

// uncheckedSlot tries slot n without the check that precedes the count lock: it takes that lock
// first, and then rejects any vote that has another count.
func uncheckedSlot(l *quorum.Locker, n int) acquireFunc {
	label := fmt.Sprint("slots=", n)
	return func(ctx context.Context) (_ releaser, err error) {
		count, err := l.TryAcquire(ctx, "pool#slots", quorum.Shared(), quorum.Label(label))
		if err != nil {
			return nil, err
		}
		defer func() {
			if err != nil {
				_ = count.Release(ctx)
			}
		}()
		status, err := l.Inspect(ctx, "pool#slots")
		if err != nil {
			return nil, err
		}
		for _, store := range status.Stores {
			if store.Err != nil {
				return nil, quorum.ErrNoQuorum
			}
			for _, h := range store.State.Holders {
				if !strings.HasPrefix(h.Label, label+" ") {
					return nil, quorum.ErrMismatch
				}
			}
		}
		slot, err := l.TryAcquire(ctx, fmt.Sprint("pool#", n))
		return bothLeases{slot, count}, err
	}
}

type bothLeases [2]*quorum.Lease

func (b bothLeases) Release(ctx context.Context) error {
	return errors.Join(b[0].Release(ctx), b[1].Release(ctx))
}

// runContended lets eight clients share a number of jobs, and returns how long that took.
func runContended(tb testing.TB, jobs int, job time.Duration, client func() acquireFunc) time.Duration {
	ctx, cancel := context.WithTimeout(tb.Context(), time.Minute+8*time.Duration(jobs)*(job+10*time.Millisecond))
	defer cancel()
	var left atomic.Int64
	left.Store(int64(jobs))
	var all sync.WaitGroup
	start := time.Now()
	for range 8 {
		acquire := client()
		all.Go(func() {
			for left.Add(-1) >= 0 {
				held, err := acquire(ctx)
				if err == nil {
					time.Sleep(job)
					err = held.Release(ctx)
				}
				if err != nil {
					tb.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	return time.Since(start)
}

// varyLatency gives every call a round trip of one to three milliseconds.
func (b *bed) varyLatency() {
	random := soak.NewRandom()
	for _, sp := range b.spoil {
		sp.Set(storetest.Always(storetest.Do(func() { time.Sleep(time.Millisecond/2 + random.Below(2*time.Millisecond)) }), storetest.LateReply(time.Millisecond/2)))
	}
}

//suite:test heavy
func TestEachContendedSlotReachesHalfTheRateOfAPlainLock(t *testing.T) {
	for _, job := range []time.Duration{0, 100 * time.Millisecond, 2 * time.Second} {
		for _, n := range []int{1, 3} {
			if job == 0 && n > 1 {
				continue // eight clients that do no work cannot keep several slots busy
			}
			t.Run(fmt.Sprintf("%d slots, jobs of %v", n, job), func(t *testing.T) {
				inBubble(t, 3, func(t *testing.T, b *bed) {
					b.varyLatency()
					plain := runContended(t, 32, job, func() acquireFunc { return plainLock(b.locker()) })
					slots := runContended(t, 32*n, job, func() acquireFunc { return anySlot(t, b.locker(), n) })
					ratio := float64(plain) / float64(slots)
					if t.Logf("%.2f of the rate of a plain lock", ratio); ratio < 0.5 {
						t.Fail()
					}
				})
			})
		}
	}
}

// BenchmarkContendedSlots reports the rate of each slot relative to that of a plain lock, for eight
// clients and stores with a round trip of a millisecond.
func BenchmarkContendedSlots(b *testing.B) {
	for _, job := range []time.Duration{0, 10 * time.Millisecond} {
		for _, n := range []int{1, 3} {
			b.Run(fmt.Sprintf("job=%v/slots=%d", job, n), func(b *testing.B) {
				var members []quorum.Store
				for i := range 3 {
					sp := storetest.Spoil(memstore.New(fmt.Sprint("m", i)), storetest.Always(storetest.Latency(time.Millisecond)))
					b.Cleanup(sp.Close)
					members = append(members, sp)
				}
				client := func() *quorum.Locker {
					l, err := quorum.New(mustCombine(b, quorum.Consensus(), members...))
					if err != nil {
						b.Fatal(err)
					}
					b.Cleanup(func() { _ = l.Close(context.Background()) })
					return l
				}
				plain := runContended(b, b.N, job, func() acquireFunc { return plainLock(client()) })
				b.ResetTimer()
				slots := runContended(b, b.N*n, job, func() acquireFunc { return anySlot(b, client(), n) })
				b.ReportMetric(float64(plain)/float64(slots), "slot-rate/lock-rate")
			})
		}
	}
}

func TestClientWithAnotherSlotCountFailsAlone(t *testing.T) {
	checked := func(l *quorum.Locker, n int) acquireFunc { return anySlot(t, l, n, quorum.Wait(0)) }
	for name, tc := range map[string]struct {
		existing, newcomer func(*quorum.Locker, int) acquireFunc
	}{
		"both check first":            {checked, checked},
		"the newcomer does not check": {checked, uncheckedSlot},
		"the others do not check":     {uncheckedSlot, checked},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				b.varyLatency()
				must(t, b.locker(), "pool#slots", quorum.Shared(), quorum.Label("slots=2")) // a long job
				must(t, b.locker(), "pool#1")
				var done atomic.Bool
				var all sync.WaitGroup
				for range 2 {
					newcomer := tc.newcomer(b.locker(), 3)
					all.Go(func() {
						for !done.Load() {
							if _, err := newcomer(t.Context()); !errors.Is(err, quorum.ErrMismatch) {
								t.Errorf("the newcomer got %v, want ErrMismatch", err)
							}
						}
					})
				}
				existing := tc.existing(b.locker(), 2)
				for range 20 {
					held, err := existing(t.Context())
					if err != nil {
						t.Errorf("an existing client: %v", err)
						break
					}
					_ = held.Release(t.Context())
				}
				done.Store(true)
				all.Wait()
			})
		})
	}
}

func TestOneOfTwoSlotCountsWinsAnIdleSemaphore(t *testing.T) {
	for range 20 {
		inBubble(t, 3, func(t *testing.T, b *bed) {
			b.varyLatency()
			var errs [2]error
			var all sync.WaitGroup
			for i := range errs {
				slots := mustSlots(t, b.locker(), 2+i)
				all.Go(func() { _, errs[i] = slots.TryAcquire(t.Context()) })
			}
			all.Wait()
			if (errs[0] == nil) == (errs[1] == nil) || !errors.Is(errors.Join(errs[:]...), quorum.ErrMismatch) {
				t.Errorf("got %v, want one slot and one ErrMismatch", errs)
			}
		})
	}
}

func TestTwoSlotCountsNeverHoldSlotsAtOnce(t *testing.T) {
	random := soak.NewRandom()
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.varyLatency()
		var holding, held [4]atomic.Int32 // by count
		var all sync.WaitGroup
		for _, n := range []int{2, 3} {
			for _, acquire := range []acquireFunc{anySlot(t, b.locker(), n), uncheckedSlot(b.locker(), n)} {
				all.Go(func() {
					for range 100 {
						time.Sleep(random.Below(100 * time.Millisecond))
						slot, err := acquire(t.Context())
						if err != nil {
							continue
						}
						held[n].Add(1)
						if holding[n].Add(1); holding[5-n].Load() > 0 {
							t.Error("slots are held with both counts")
						}
						time.Sleep(random.Below(20 * time.Millisecond))
						holding[n].Add(-1)
						_ = slot.Release(t.Context())
					}
				})
			}
		}
		all.Wait()
		if held[2].Load() == 0 || held[3].Load() == 0 {
			t.Errorf("%d and %d slots were acquired, want some with each count", held[2].Load(), held[3].Load())
		}
	})
}

func TestLeftoverVoteWithAnotherSlotCountIsIgnored(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		r := b.request("pool#slots")
		r.TTL, r.Owner.ID[0], r.Mode, r.Label = time.Minute, 1, quorum.ModeShared, "slots=3"
		if _, err := b.memory[0].Acquire(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		if _, err := mustSlots(t, b.locker(), 2).TryAcquire(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestWaitingDoesNotShortenASlot(t *testing.T) {
	for name, option := range map[string]quorum.Option{
		"MaxHold": quorum.MaxHold(10 * time.Second), "NoRenew": quorum.NoRenew(), "Heartbeat": quorum.Heartbeat(10 * time.Second),
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				first, err := mustSlots(t, b.locker(), 1).Acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				time.AfterFunc(28*time.Second, func() { _ = first.Release(context.Background()) })
				slot, err := mustSlots(t, b.locker(), 1).Acquire(t.Context(), option)
				if err != nil || slot.Remaining() < 9900*time.Millisecond {
					t.Fatalf("Acquire = %v, want a slot that lasts for ten seconds", err)
				}
				if err := slot.Release(t.Context()); err != nil {
					t.Error(err)
				}
				b.settle()
				b.checkEmpty("pool#slots")
			})
		})
	}
}

// The count lock of a waiter expires, and another count takes over before the slot is free.
func TestWaiterChecksTheSlotCountAgainAfterLosingIt(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		busy := must(t, b.locker(), "pool#1")
		var all sync.WaitGroup
		all.Go(func() {
			if _, err := mustSlots(t, b.locker(), 1).Acquire(t.Context()); !errors.Is(err, quorum.ErrMismatch) {
				t.Errorf("the waiter got %v, want ErrMismatch", err)
			}
		})
		b.settle()
		for _, sp := range b.spoil {
			sp.Set(storetest.On(func(c storetest.Call) bool { return c.Request.Key == "pool#slots" }, storetest.Fail(errDown)))
		}
		time.Sleep(20 * time.Second)
		_ = busy.Release(t.Context())
		before := b.calls(storetest.VerbAcquire)
		time.Sleep(5 * time.Second)
		if n := b.calls(storetest.VerbAcquire) - before; n > 100 {
			t.Errorf("%d requests in five seconds while the count cannot be checked", n)
		}
		must(t, healed(b).locker(), "pool#slots", quorum.Shared(), quorum.Label("slots=2"))
		all.Wait()
		b.settle()
		b.checkEmpty("pool#1")
	})
}

func TestWaiterThatGivesUpLeavesNoSlotCount(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		must(t, b.locker(), "pool#1")
		start := time.Now()
		_, err := mustSlots(t, b.locker(), 1).Acquire(t.Context(), quorum.Wait(3*time.Second), quorum.MinHold(10*time.Second))
		if !errors.Is(err, quorum.ErrHeld) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Acquire = %v, want ErrHeld and a timeout", err)
		}
		within(t, "Acquire", time.Since(start), 3*time.Second, 3100*time.Millisecond)
		b.checkEmpty("pool#slots")
	})
}

// ownView returns a Locker with separate fault rules for the stores of the test bed.
func (b *bed) ownView(options ...quorum.Option) (*quorum.Locker, []*storetest.Spoiled) {
	var view []*storetest.Spoiled
	var members []quorum.Store
	for _, m := range b.memory {
		sp := storetest.Spoil(m)
		b.t.Cleanup(sp.Close)
		view, members = append(view, sp), append(members, sp)
	}
	return b.lockerOf(mustCombine(b.t, quorum.Consensus(), members...), options...), view
}

// The holder's quorum moves from stores 0 and 1 to stores 0 and 2 during the newcomer's inspection.
func TestSlotCountIsEnforcedWhileTheHolderMovesAVote(t *testing.T) {
	t.Run("the remaining vote is visible", func(t *testing.T) { moveVoteDuringCountCheck(t, false) })
	t.Run("the remaining vote is hidden", func(t *testing.T) { moveVoteDuringCountCheck(t, true) })
}

func moveVoteDuringCountCheck(t *testing.T, hidden bool) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		order := b.queryOrder("pool#slots")
		holder, holderView := b.ownView()
		newcomer, newcomerView := b.ownView()
		down := storetest.Always(storetest.Fail(quorum.Undelivered(errDown)))
		three := mustSlots(t, newcomer, 3)
		first, err := three.TryAcquire(t.Context()) // a busy client inspects only once
		if err != nil {
			t.Fatal(err)
		}
		_ = first.Release(t.Context())

		holderView[order[2]].Set(down)
		held, err := mustSlots(t, holder, 2).TryAcquire(t.Context(), quorum.TTL(time.Second), quorum.NoRenew())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(700 * time.Millisecond)

		newcomerView[order[1]].Set(storetest.On(storetest.Verbs(storetest.VerbInspect), storetest.Latency(400*time.Millisecond)))
		if hidden {
			newcomerView[order[0]].Set(storetest.On(storetest.Verbs(storetest.VerbInspect), storetest.Fail(errDown)))
		}
		var all sync.WaitGroup
		all.Go(func() {
			time.Sleep(100 * time.Millisecond)
			holderView[order[1]].Set(down)
			holderView[order[2]].Set()
			for _, lease := range held.Leases() {
				if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
					t.Errorf("Extend: %v", err)
				}
			}
		})
		slot, err := three.TryAcquire(t.Context())
		all.Wait()
		if err == nil && slot.Err() == nil && held.Err() == nil {
			t.Error("slots are held with the counts 2 and 3 at the same time")
		}
	})
}

func TestMaxHoldDoesNotSlowAContendedSlotWithAHungStore(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.spoil[0].Set(storetest.Always(storetest.Hang()))
		plain := runContended(t, 32, 100*time.Millisecond, func() acquireFunc { return anySlot(t, b.locker(), 1) })
		timed := runContended(t, 32, 100*time.Millisecond, func() acquireFunc { return anySlot(t, b.locker(), 1, quorum.MaxHold(time.Hour)) })
		if timed > 2*plain {
			t.Errorf("32 jobs took %v with MaxHold and %v without", timed, plain)
		}
	})
}

// The check of the count outlasts the slot that the waiter has just received.
func TestSlotAcquireDoesNotReturnALostSlot(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		busy := must(t, b.locker(), "pool#1")
		var all sync.WaitGroup
		all.Go(func() {
			time.Sleep(100 * time.Millisecond)
			other := must(t, b.locker(), "pool#slots", quorum.Shared(), quorum.Label("slots=3")) // a client that does not check first
			_ = busy.Release(t.Context())
			time.Sleep(1200 * time.Millisecond)
			_ = other.Release(t.Context())
		})
		slot, err := mustSlots(t, b.locker(), 1).Acquire(t.Context(), quorum.MaxHold(time.Second))
		if err == nil && slot.Err() != nil {
			t.Errorf("Acquire succeeded with a lost slot: %v", slot.Err())
		}
		all.Wait()
	})
}

// A client crashed after it had taken the count lock with another count.
func (b *bed) leaveOtherSlotCount() {
	must(b.t, b.locker(), "pool#slots", quorum.Shared(), quorum.Label("slots=2"))
	b.settle()
	must(b.t, b.locker(), "pool#slots", quorum.Shared(), quorum.Label("slots=3"))
	b.settle()
}

func TestSlotWaitBoundsTheCheckOfTheCount(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.leaveOtherSlotCount()
		start := time.Now()
		_, _ = mustSlots(t, b.locker(), 2).Acquire(t.Context(), quorum.Wait(100*time.Millisecond))
		within(t, "Acquire with a Wait of 100ms", time.Since(start), 0, 500*time.Millisecond)
	})
}

func TestCloseEndsTheCheckOfTheSlotCount(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.leaveOtherSlotCount()
		l := b.locker()
		time.AfterFunc(100*time.Millisecond, func() { _ = l.Close(context.Background()) })
		start := time.Now()
		if _, err := mustSlots(t, l, 2).TryAcquire(t.Context()); !errors.Is(err, quorum.ErrClosed) {
			t.Errorf("got %v, want ErrClosed", err)
		}
		within(t, "TryAcquire", time.Since(start), 0, 500*time.Millisecond)
	})
}
