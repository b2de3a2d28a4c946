package api_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// These tests cover operations that a client makes before it has noticed a new stage.

func (b *bed) allowHandovers() {
	for _, s := range b.spoil {
		s.Pretend(func(l *quorum.Limits) { l.Reach = quorum.ReachCluster })
	}
}

func TestOperationsSurviveAStageThatTheClientHasNotNoticed(t *testing.T) {
	type client struct {
		*quorum.Locker
		writer, reader *quorum.Lease
	}
	operations := map[string]func(context.Context, client) error{
		"TryAcquire": func(ctx context.Context, c client) error { _, err := c.TryAcquire(ctx, "free"); return err },
		"Force":      func(ctx context.Context, c client) error { _, err := c.Force(ctx, "free"); return err },
		"Extend":     func(ctx context.Context, c client) error { return c.writer.Extend(ctx, 10*time.Second) },
		"Demote":     func(ctx context.Context, c client) error { return c.writer.Demote(ctx) },
		"Promote":    func(ctx context.Context, c client) error { _, err := c.reader.Promote(ctx); return err },
		"SetValue":   func(ctx context.Context, c client) error { return c.writer.SetValue(ctx, "v") },
		"Leader":     func(ctx context.Context, c client) error { _, err := c.Leader(ctx, "written"); return err },
		"Check":      func(ctx context.Context, c client) error { return c.Check(ctx) },
		"Init":       func(ctx context.Context, c client) error { return c.Init(ctx) },
		"ForceInit":  func(ctx context.Context, c client) error { return c.ForceInit(ctx) },
		"Inspect": func(ctx context.Context, c client) error {
			if s, err := c.Inspect(ctx, "written"); err != nil || s.Verdict != quorum.VerdictHeld {
				return fmt.Errorf("%+v, %v", s, err)
			}
			return nil
		},
		"List": func(ctx context.Context, c client) error {
			if list, err := c.List(ctx, 0); err != nil || !list.Complete {
				return fmt.Errorf("%+v, %v", list, err)
			}
			return nil
		},
		"Slots": func(ctx context.Context, c client) error {
			slots, err := c.Slots("pool", 2)
			if err == nil {
				_, err = slots.TryAcquire(ctx)
			}
			return err
		},
		"Resume": func(ctx context.Context, c client) error {
			data, err := c.writer.Marshal()
			if err == nil {
				_, err = c.Resume(ctx, data)
			}
			return err
		},
	}
	for _, stages := range [][2]quorum.ChangeStage{
		{quorum.ChangeOld, quorum.ChangeJoined}, {quorum.ChangeJoined, quorum.ChangeDone}, {quorum.ChangeJoined, quorum.ChangeOld},
	} {
		for name, operation := range operations {
			t.Run(fmt.Sprintf("%v to %v/%s", stages[0], stages[1], name), func(t *testing.T) {
				inBubble(t, 5, func(t *testing.T, b *bed) {
					b.allowHandovers()
					r := rollout{b, threeStores, layout{stores: []int{0, 1, 2, 3, 4}}}
					c := client{Locker: r.client()}
					c.writer, c.reader = must(t, c.Locker, "written"), must(t, c.Locker, "read", quorum.Shared())
					r.advance(3300*time.Millisecond, stages[0])
					r.advance(0, stages[1])
					if err := operation(t.Context(), c); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}

func TestReleaseSucceedsIfTheOldStoresAreShutDownRightAfterTheChange(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		lease := must(t, r.client(), "k")
		r.advance(3300*time.Millisecond, quorum.ChangeJoined)
		r.advance(0, quorum.ChangeDone)
		b.down(0, 1, 2)
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestOnceRecordsItsTickIfTheStageAdvancesDuringClose(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		l := r.client()
		var closing sync.WaitGroup
		err := l.Once(t.Context(), "job", "1", func(ctx context.Context, _ *quorum.Lease) error {
			closing.Go(func() { _ = l.Close(t.Context()) })
			<-ctx.Done()
			r.advance(0, quorum.ChangeJoined)
			return nil
		})
		closing.Wait()
		if done, _ := r.client().Ticks(t.Context(), "job"); len(done) != 1 {
			t.Errorf("the tick was not recorded: %v", err)
		}
	})
}

func TestWatchLeaderContinuesThroughAChange(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		l := r.client()
		must(t, l, "used")
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		var leader string
		time.Sleep(500 * time.Millisecond)
		go func() { ended <- l.WatchLeader(ctx, "k", func(label string) { leader = label }) }()
		time.Sleep(700 * time.Millisecond)
		r.advance(0, quorum.ChangeDone)
		must(t, b.lockerFor(r.new), "k", quorum.Label("elected"))
		time.Sleep(3 * time.Second)
		cancel()
		if err := <-ended; err != context.Canceled || leader != "elected" {
			t.Errorf("WatchLeader reported %q and returned %v", leader, err)
		}
	})
}

func TestWaiterKeepsWaitingWhileItCannotReadTheStage(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		holder := must(t, r.client(), "k")
		cutOff := rollout{b.view(), r.old, r.new}
		l := cutOff.client()
		waiter := waitInBackground(t, l, "k")
		cutOff.down(3, 4, 5)
		r.advance(20*time.Second, quorum.ChangeJoined)
		if _, err := l.TryAcquire(t.Context(), "free"); !errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("TryAcquire = %v, want ErrNoQuorum", err)
		}
		if _, err := l.Acquire(t.Context(), "free", quorum.Wait(time.Second)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Acquire = %v, want DeadlineExceeded", err)
		}
		cutOff.heal(3, 4, 5)
		if err := holder.Release(t.Context()); err != nil || <-waiter == nil {
			t.Errorf("the waiter did not get the lock: %v", err)
		}
	})
}

func TestWaitThatElapsesRightAfterAMoveReportsTheHolder(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		must(t, r.client(), "k")
		slow := rollout{b.view(), r.old, r.new}
		l := slow.client()
		slow.inject(onVerb(storetest.VerbAcquire, storetest.Latency(200*time.Millisecond)), 0, 1, 2, 3, 4, 5)
		r.advance(0, quorum.ChangeJoining) // the client notices that after a second
		if _, err := l.Acquire(t.Context(), "k", quorum.Wait(1150*time.Millisecond)); !errors.Is(err, quorum.ErrHeld) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Acquire = %v, want ErrHeld and DeadlineExceeded", err)
		}
	})
}

func TestLeaseOfTheJointSetIsResumedByAClientThatIsBehind(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		b.allowHandovers()
		r := rollout{b, threeStores, otherStores}
		behind := r.client()
		must(t, behind, "used")
		r.advance(0, quorum.ChangeJoined)
		data, err := must(t, r.client(), "k").Marshal()
		if err != nil {
			t.Fatal(err)
		}
		lease, err := behind.Resume(t.Context(), data)
		if time.Sleep(30 * time.Second); err != nil || lease.Err() != nil {
			t.Errorf("Resume = %v, and the lease ended with %v", err, lease.Err())
		}
	})
}

func TestLeaseOfTheJointSetIsResumedByAClientThatKnowsTheNextChange(t *testing.T) {
	inBubble(t, 9, func(t *testing.T, b *bed) {
		b.allowHandovers()
		r := rollout{b, threeStores, otherStores}
		ahead := r.client()
		r.advance(0, quorum.ChangeJoined)
		joint, err := quorum.Between(b.lockerFor(r.old), b.lockerFor(r.new))
		if err != nil {
			t.Fatal(err)
		}
		defer joint.Close(t.Context())
		r.advance(0, quorum.ChangeOpened)
		rollout{b, otherStores, thirdStores}.follow(ahead)
		data, err := must(t, joint, "k").Marshal()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ahead.Resume(t.Context(), data); err != nil {
			t.Error(err)
		}
	})
}

func TestAddedStoresVoteBeforeClientsNeedThem(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		if err := must(t, r.client(), "k").SetValue(t.Context(), "v"); err != nil {
			t.Fatal(err)
		}
		for _, i := range r.new.stores {
			b.memory[i].Restart(false)
		}
		operator := rollout{b.view(), r.old, r.new}
		operator.inject(storetest.Always(storetest.Latency(900*time.Millisecond)), 0, 1, 2, 3, 4, 5)
		stopJobs, stopLocks := contend(t, r.client(), "k"), longestPause(t, r.client())
		operator.advance(3*time.Second, quorum.ChangeJoining)
		stopJobs()
		within(t, "the longest pause", stopLocks(), 0, 150*time.Millisecond)
	})
}

func TestWaitLimitAlsoBoundsTheReadingOfTheStage(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		cutOff := rollout{b.view(), r.old, r.new}
		l := cutOff.client()
		must(t, l, "used")
		cutOff.hang(3, 4, 5)
		r.advance(1300*time.Millisecond, quorum.ChangeJoined)
		begin := time.Now()
		_, err := l.Acquire(t.Context(), "k", quorum.Wait(100*time.Millisecond))
		if took := time.Since(begin); took > 500*time.Millisecond || !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("Acquire with a limit of 100ms returned after %v: %v", took, err)
		}
	})
}

func TestConfiguredChangeDoesNotSlowAReleaseDuringAnOutage(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		lease := must(t, rollout{b, threeStores, otherStores}.client(), "k")
		b.settle()
		b.hang(0, 1, 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		begin := time.Now()
		_ = lease.Release(ctx)
		within(t, "Release", time.Since(begin), 0, 1500*time.Millisecond)
	})
}

func TestAddressesOfTheNewStoresCanBeCorrectedWhileJoining(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		mistyped := rollout{b.view(), r.old, r.new}
		mistyped.down(3, 4, 5)
		l := mistyped.client()
		lease := must(t, l, "k")
		r.advance(3*time.Second, quorum.ChangeJoining)
		result, err := quorum.DuringChange(t.Context(), l, b.lockerFor(r.new))
		if err != nil {
			t.Fatal(err)
		}
		defer result.Close(context.Background())
		if r.advance(20*time.Second, quorum.ChangeDone); lease.Err() != nil {
			t.Error(lease.Err())
		}
	})
}

func TestCancellationDuringAReadingOfTheStageIsNotAnOutage(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		slow := rollout{b.view(), r.old, r.new}
		l := slow.client()
		must(t, l, "used")
		slow.inject(onVerb(storetest.VerbServes, storetest.Latency(500*time.Millisecond)), 0, 1, 2, 3, 4, 5)
		r.advance(0, quorum.ChangeJoined)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(100*time.Millisecond, cancel)
		if _, err := l.Value(ctx, "k"); !errors.Is(err, context.Canceled) || errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("Value = %v, want only Canceled", err)
		}
	})
}

func TestParkedWaiterReportsAnOutageThatBeginsAfterAMove(t *testing.T) {
	for name, moves := range map[string]bool{"without a move": false, "after a move": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 6, func(t *testing.T, b *bed) {
				for _, s := range b.spoil {
					s.Pretend(func(l *quorum.Limits) { l.Queues = false })
				}
				r := rollout{b, threeStores, otherStores}
				holder := must(t, r.client(), "k")
				waiting := r.without()
				l := waiting.client()
				const waiters = 3
				errs := make(chan error, waiters)
				for range waiters {
					go func() {
						_, err := l.Acquire(t.Context(), "k", quorum.Wait(time.Minute))
						errs <- err
					}()
				}
				b.settle()
				if moves {
					r.advance(0, quorum.ChangeJoining)
				}
				time.Sleep(3 * time.Second)
				waiting.down(0, 1, 2, 3, 4, 5)
				if err := holder.Release(t.Context()); err != nil {
					t.Fatal(err)
				}
				for range waiters {
					if err := <-errs; errors.Is(err, quorum.ErrHeld) || !errors.Is(err, quorum.ErrNoQuorum) {
						t.Errorf("the lock has been free and all stores unreachable for 56s, but Acquire = %v", err)
					}
				}
			})
		})
	}
}

// The lease has no votes in the added stores, because it is not renewed and therefore has not moved.
func TestListingWithoutTheOldStoresIsIncompleteDuringAChange(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		must(t, r.client(), "k", quorum.NoRenew())
		r.advance(0, quorum.ChangeJoining)
		reader := r.client()
		if list, err := reader.List(t.Context(), 0); err != nil || !list.Complete {
			t.Errorf("List with all stores = %+v, %v, want a complete listing", list, err)
		}
		b.inject(storetest.Always(refuseConnection), threeStores.stores...)
		if list, err := reader.List(t.Context(), 0); err != nil || list.Complete {
			t.Errorf("List without the old stores = %+v, %v, want an incomplete listing", list, err)
		}
		b.heal(threeStores.stores...)
	})
}
