package waiting_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/storetest"
)

// leaveQueueEntries leaves a free lock with the queue entries of n crashed writers.
func leaveQueueEntries(b *testbed.Bed, key string, n int) {
	b.T.Helper()
	for waiter := range n {
		for _, store := range b.Memory {
			r := b.Request(key)
			r.Owner = quorum.Owner{ID: quorum.OwnerID{200, byte(waiter)}, Attempt: 1}
			r.Wait, r.Ticket, r.Keep, r.Claim = quorum.WaitQueue, int64(1+waiter), time.Minute, 100*time.Millisecond
			if _, err := store.Acquire(b.T.Context(), r); !errors.As(err, new(*quorum.RefusedError)) {
				b.T.Fatalf("joining the queue: %v", err)
			}
		}
	}
}

// deliverOrDrop passes a message through a handler that drops it if the key is held.
func deliverOrDrop(ctx context.Context, l *quorum.Locker, key string, options ...quorum.Option) (handled bool, err error) {
	wrap := mw.Message(l, func(key string) (string, error) { return key, nil }, mw.Drop, options...)
	err = wrap(func(context.Context, string) error { handled = true; return nil })(ctx, key)
	return handled, err
}

func TestFreeLockIsNotReportedAsHeld(t *testing.T) {
	for name, leaveEntry := range map[string]func(t *testing.T, b *testbed.Bed){
		"the holder and a waiting reader crash": func(t *testing.T, b *testbed.Bed) {
			v := b.View()
			testbed.Must(t, b.LockerOn(v), "k")
			go b.LockerOn(v).Acquire(t.Context(), "k", quorum.Shared())
			time.Sleep(time.Second)
			v.Inject(storetest.Always(testbed.RefuseConnection), 0, 1, 2)
			time.Sleep(30 * time.Second)
		},
		"a wait has timed out": func(t *testing.T, b *testbed.Bed) {
			lease, v := testbed.Must(t, b.Locker(), "k"), b.View()
			v.FaultAll(storetest.VerbRelease, storetest.Latency(80*time.Millisecond))
			go b.LockerOn(v).Acquire(t.Context(), "k", quorum.Wait(time.Second))
			time.Sleep(time.Second + 10*time.Millisecond)
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				leaveEntry(t, b)
				if handled, err := deliverOrDrop(t.Context(), b.Locker(), "k"); !handled {
					t.Errorf("the message was not handled although the lock is free: %v", err)
				}
			})
		})
	}
}

func TestEverySingleAttemptOutwaitsCrashedWaiters(t *testing.T) {
	once, nothing := quorum.Wait(0), func(context.Context, *quorum.Lease) error { return nil }
	for name, try := range map[string]func(ctx context.Context, l *quorum.Locker) error{
		"exclusive": func(ctx context.Context, l *quorum.Locker) error { return l.Do(ctx, "k", nothing, once) },
		"shared": func(ctx context.Context, l *quorum.Locker) error {
			return l.Do(ctx, "k", nothing, once, quorum.Shared())
		},
		"in order": func(ctx context.Context, l *quorum.Locker) error {
			return l.Do(ctx, "k", nothing, once, quorum.AskOrder(quorum.InOrder))
		},
		"Once":  func(ctx context.Context, l *quorum.Locker) error { return l.Once(ctx, "k", "1", nothing, once) },
		"Elect": func(ctx context.Context, l *quorum.Locker) error { return l.Elect(ctx, "k", nothing, once) },
		"AcquireAll": func(ctx context.Context, l *quorum.Locker) error {
			_, err := l.AcquireAll(ctx, []string{"j", "k", "s#1"}, once)
			return err
		},
		"Slots": func(ctx context.Context, l *quorum.Locker) error {
			slots, err := l.Slots("s", 1)
			if err == nil {
				_, err = slots.TryAcquire(ctx)
			}
			return err
		},
	} {
		for _, stores := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s/%d stores", name, stores), func(t *testing.T) {
				testbed.InBubble(t, stores, func(t *testing.T, b *testbed.Bed) {
					leaveQueueEntries(b, "k", 3)
					leaveQueueEntries(b, "s#1", 3)
					if err := try(t.Context(), b.Locker()); err != nil {
						t.Error(err)
					}
					b.Settle()
					if failed := b.EventsOf(quorum.EventFailed); len(failed) > 0 {
						t.Errorf("observers saw a failure: %v", failed[0].Err)
					}
				})
			})
		}
	}
}

func TestCallThatEndsDuringAnUnusedTurnDoesNotReportAHolder(t *testing.T) {
	const brief = 30 * time.Millisecond
	for name, c := range map[string]struct{ deadline, wait time.Duration }{
		"deadline of a single attempt": {brief, 0},
		"deadline of a wait":           {brief, time.Minute},
		"Wait":                         {time.Minute, brief},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				leaveQueueEntries(b, "k", 1)
				ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
				defer cancel()
				_, err := b.Locker().Acquire(ctx, "k", quorum.Wait(c.wait))
				if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, quorum.ErrHeld) || errors.Is(err, quorum.ErrNoQuorum) {
					t.Errorf("got %v, want only the deadline", err)
				}
				b.Settle()
				if failed := b.EventsOf(quorum.EventFailed); len(failed) != 1 {
					t.Errorf("observers saw %d failures, want 1", len(failed))
				}
			})
		})
	}
}

// The turns of 30 waiters last 3 s, which is more than one call waits.
func TestSingleAttemptsDrainALongQueueOfCrashedWaiters(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		leaveQueueEntries(b, "k", 30)
		l, start := b.Locker(), time.Now()
		_, err := l.TryAcquire(t.Context(), "k")
		if !errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, quorum.ErrHeld) {
			t.Fatalf("got %v, want ErrNoQuorum", err)
		}
		testbed.Within(t, "TryAcquire", time.Since(start), time.Second, 2*time.Second)
		for calls := 1; err != nil; calls++ {
			if _, err = l.TryAcquire(t.Context(), "k"); err != nil && (calls == 3 || errors.Is(err, quorum.ErrHeld)) {
				t.Fatal(err)
			}
		}
	})
}

func TestSingleAttemptDoesNotWaitForAHolderWithoutALabel(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		r := b.Request("k")
		r.Owner, r.TTL = quorum.Owner{ID: quorum.OwnerID{1}, Attempt: 1}, 15*time.Second
		if _, err := b.Memory[0].Acquire(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		_, err := b.Locker().TryAcquire(t.Context(), "k")
		if requests := b.Calls(storetest.VerbAcquire); !errors.Is(err, quorum.ErrHeld) || requests != 1 {
			t.Errorf("got %v after %d requests, want ErrHeld after one", err, requests)
		}
	})
}

// The waiters are distant and hold the lock only briefly, so most attempts arrive during a turn.
func TestSingleAttemptsNeitherOvertakeNorStarveLiveWaiters(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		const waiters = 10
		first := testbed.Must(t, b.Locker(), "k")
		var served atomic.Int32
		var clients sync.WaitGroup
		for range waiters {
			v := b.View()
			v.FaultAll(storetest.VerbAcquire, storetest.Latency(20*time.Millisecond))
			l := b.LockerOn(v)
			clients.Go(func() {
				if err := l.Do(t.Context(), "k", func(context.Context, *quorum.Lease) error { served.Add(1); return nil }, quorum.Wait(5*time.Second)); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(2 * time.Second)
		if err := first.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		rejections := 0
		for l := b.Locker(); served.Load() < waiters && !t.Failed(); time.Sleep(time.Millisecond) {
			lease, err := l.TryAcquire(t.Context(), "k")
			switch {
			case errors.Is(err, quorum.ErrHeld):
				rejections++
			case err != nil:
				t.Error(err)
			case served.Load() < waiters:
				t.Errorf("a single attempt overtook %d waiters", waiters-served.Load())
			}
			_ = lease.Release(t.Context())
		}
		if clients.Wait(); rejections == 0 {
			t.Error("the single attempt waited for the whole queue, although the lock changed hands")
		}
	})
}

// One store has a leftover vote, and the call ends while the responses that a quorum needs are outstanding.
func TestOutageIsNotReportedAsHeld(t *testing.T) {
	for name, c := range map[string]struct {
		deadline, wait time.Duration
		hung           int
	}{
		"deadline of a single attempt":    {time.Second / 2, 0, 2},
		"the same with one working store": {time.Second / 2, 0, 1},
		"deadline of a wait":              {time.Second / 2, time.Minute, 2},
		"Wait":                            {time.Minute, time.Second / 2, 2},
	} {
		for leftover := range 3 {
			t.Run(fmt.Sprintf("%s/store %d", name, leftover), func(t *testing.T) {
				testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
					b.HoldAsContender("k", 10*time.Second, leftover)
					v := b.View()
					v.Hang([]int{(leftover + 1) % 3, (leftover + 2) % 3}[:c.hung]...)
					ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
					defer cancel()
					if _, err := deliverOrDrop(ctx, b.LockerOn(v), "k", quorum.Wait(c.wait)); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, quorum.ErrHeld) {
						t.Errorf("got %v, want the deadline without ErrHeld", err)
					}
				})
			})
		}
	}
}

// A competitor that fails too has the first store's vote, and the spare store is down.
func TestAttemptThatSplitTheVotesIsRepeated(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		ranked, r := b.QueryOrder("k"), b.Request("k")
		r.Owner, r.TTL, r.Label = quorum.Owner{ID: quorum.OwnerID{1}, Attempt: 1}, 15*time.Second, "a competitor"
		if _, err := b.Memory[ranked[0]].Acquire(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(5*time.Millisecond, func() { _ = b.Memory[ranked[0]].Release(t.Context(), r) })
		b.Inject(storetest.Always(storetest.Latency(time.Millisecond)), ranked[:2]...)
		b.Inject(storetest.Always(testbed.RefuseConnection), ranked[2])
		testbed.Must(t, b.Locker(quorum.TTL(r.TTL)), "k", quorum.Wait(0))
	})
}

// The other reader has released its lock, but the release has missed one store.
func TestLeftoverVoteOfAReaderDoesNotPreventAPromotion(t *testing.T) {
	for missed := range 3 {
		t.Run(fmt.Sprint("store ", missed), func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				v := b.View()
				reader, other := testbed.Must(t, b.Locker(), "k", quorum.Shared()), testbed.Must(t, b.LockerOn(v), "k", quorum.Shared())
				b.Settle()
				if _, err := reader.Promote(t.Context()); !errors.Is(err, quorum.ErrHeld) {
					t.Fatalf("Promote beside another reader = %v, want ErrHeld", err)
				}
				v.Inject(storetest.Always(testbed.RefuseConnection), missed)
				if err := other.Release(t.Context()); err != nil {
					t.Fatal(err)
				}
				leaveQueueEntries(b, "k", 1)
				writer, err := reader.Promote(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				if time.Sleep(time.Minute); writer.Err() != nil {
					t.Error(writer.Err())
				}
			})
		})
	}
}

// The turn of the crashed waiter lasts at least twice as long as the caller's request timeout.
func TestSingleAttemptWithAShortTimeoutOutwaitsACrashedWaiter(t *testing.T) {
	for name, option := range map[string]quorum.Option{
		"TTL of 100 ms":      quorum.TTL(100 * time.Millisecond),
		"TTL of 200 ms":      quorum.TTL(200 * time.Millisecond),
		"CallLimit of 40 ms": quorum.CallLimit(40 * time.Millisecond),
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				leaveQueueEntries(b, "k", 1)
				if handled, err := deliverOrDrop(t.Context(), b.Locker(), "k", option); !handled {
					t.Errorf("the message was not handled although the lock is free: %v", err)
				}
			})
		})
	}
}

// The wait ends when only the nearest store has reported the holder. The others are distant, but have not failed.
func TestWaitThatEndsAfterOneRejectionReportsNoOutage(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		testbed.Must(t, b.Locker(), "k")
		v := b.View()
		v.Inject(storetest.Always(storetest.Latency(400*time.Millisecond)), b.QueryOrder("k")[1:]...)
		_, err := b.LockerOn(v).Acquire(t.Context(), "k", quorum.Wait(10*time.Millisecond))
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("got %v, want the deadline without ErrNoQuorum", err)
		}
	})
}
