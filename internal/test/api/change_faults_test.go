package api_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/storetest"
)

// These tests cover membership changes with stores that hang, miss a stage or lose their data.

// longestPause acquires free keys until the returned function is called, which returns the longest
// time between two successes.
func longestPause(t *testing.T, l *quorum.Locker) (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	var longest time.Duration
	running.Go(func() {
		for n, last := 0, time.Now(); delay.Sleep(ctx, 100*time.Millisecond); n++ {
			lease, err := l.TryAcquire(t.Context(), fmt.Sprint("free ", n))
			if longest = max(longest, time.Since(last)); err == nil {
				_ = lease.Release(t.Context())
				last = time.Now()
			}
		}
	})
	return func() time.Duration { cancel(); running.Wait(); return longest }
}

//suite:test heavy
func TestHungStoreDoesNotDisturbAChange(t *testing.T) {
	five := layout{stores: []int{0, 1, 2, 3, 4}}
	for name, c := range map[string]struct {
		old, new layout
		hung     int
		stages   []quorum.ChangeStage
	}{
		"three to five": {threeStores, five, 2, allSteps},
		"all replaced":  {threeStores, otherStores, 2, allSteps},
		"added store":   {threeStores, otherStores, 5, allSteps},
		"in one call":   {five, layout{stores: []int{0, 1, 2, 3, 5}}, 4, []quorum.ChangeStage{quorum.ChangeDone}},
		"abandoned":     {threeStores, otherStores, 2, []quorum.ChangeStage{quorum.ChangeJoined, quorum.ChangeOld}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 6, func(t *testing.T, b *bed) {
				r := rollout{b, c.old, c.new}
				var leases []*quorum.Lease
				for i := range 8 { // at different phases of their renewals and readings
					leases = append(leases, must(t, r.client(), fmt.Sprint("k", i), quorum.TTL(3*time.Second), quorum.CallLimit(time.Second)))
					time.Sleep(130 * time.Millisecond)
				}
				for i := len(c.old.stores); i < 6; i++ {
					b.memory[i].Restart(false)
				}
				b.settle()
				b.hang(c.hung)
				stop, begin := longestPause(t, r.client()), time.Now()
				for _, stage := range c.stages {
					r.change(stage)
				}
				within(t, "the change", time.Since(begin), 0, 15*time.Second+time.Duration(len(c.stages))*1100*time.Millisecond)
				time.Sleep(5 * time.Second)
				within(t, "the longest pause", stop(), 0, 1500*time.Millisecond)
				for _, lease := range leases {
					if err := lease.Err(); err != nil {
						t.Error(err)
					}
				}
			})
		})
	}
}

func TestInterruptedAbandonLeavesASetThatClientsCanUse(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		lease := must(t, r.client(), "k")
		r.advance(3*time.Second, quorum.ChangeJoined)
		operator := b.view()
		operator.down(0, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if _, err := quorum.Change(ctx, operator.lockerFor(r.old), operator.lockerFor(r.new), quorum.ChangeOld); err == nil {
			t.Error("the change was abandoned without a quorum of the old set")
		}
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}

func TestCanceledChangeOnHealthyStoresIsNotAnOutage(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		b.inject(storetest.Always(storetest.Latency(10*time.Millisecond)), 0, 1, 2, 3, 4, 5)
		for delay := 5 * time.Millisecond; delay < 200*time.Millisecond; delay += 10 * time.Millisecond {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(delay, cancel)
			_, err := quorum.Change(ctx, b.lockerFor(threeStores), b.lockerFor(otherStores), quorum.ChangeDone)
			if !errors.Is(err, context.Canceled) || errors.Is(err, quorum.ErrNoQuorum) {
				t.Fatalf("canceled after %v: %v", delay, err)
			}
		}
	})
}

func TestSlowOperatorDoesNotRevertAChangeThatEndsDuringItsSurvey(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, layout{stores: []int{0, 1}}}
		must(t, b.lockerFor(r.old), "used")
		wait := r.startChange(quorum.ChangeDone)
		time.Sleep(14750 * time.Millisecond)
		slow := rollout{b.view(), r.old, r.new}
		slow.inject(onVerb(storetest.VerbServes, storetest.LateReply(500*time.Millisecond)), 0, 2)
		slow.inject(onVerb(storetest.VerbServes, storetest.Latency(500*time.Millisecond)), 1)
		slow.change(quorum.ChangeDone)
		if wait(); slow.calls(storetest.VerbServe) > 0 {
			t.Errorf("the slow operator has updated stores: %v", slow.spoil[1].Log(storetest.Verbs(storetest.VerbServe)))
		}
	})
}

func TestOvertakenOperatorSucceeds(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		if err := must(t, r.client(), "k").SetValue(t.Context(), "v"); err != nil {
			t.Fatal(err)
		}
		slow := rollout{b.view(), r.old, r.new}
		r.advance(0, quorum.ChangeJoined)
		isCopy := func(c storetest.Call) bool { return c.Verb == storetest.VerbValue && c.Request.Limit > time.Second }
		slow.inject(storetest.On(isCopy, storetest.Latency(3*time.Second)), 0, 1, 2, 3, 4, 5)
		var operators sync.WaitGroup
		operators.Go(func() { time.Sleep(time.Second); r.advance(0, quorum.ChangeDone) })
		slow.advance(0, quorum.ChangeDone)
		operators.Wait()
	})
}

func TestClientsCatchUpAfterTheOldStoresAreGone(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		cutOff := rollout{b.view(), r.old, r.new}
		running := cutOff.client()
		must(t, running, "used")
		cutOff.down(0, 1, 2, 3, 4, 5)
		r.advance(0, quorum.ChangeDone)
		b.hang(0, 1, 2)
		cutOff.heal(0, 1, 2, 3, 4, 5)
		must(t, running, "running", quorum.Wait(5*time.Second))

		for _, i := range r.new.stores { // the record of the change survives a rolling restart
			b.memory[i].Restart(false)
			for range 30 {
				// These stores do not declare that they can lose data, so only a request starts a recovery.
				must(t, running, "k", quorum.Shared(), quorum.AskOrder(quorum.AllAtOnce))
				time.Sleep(time.Second)
			}
			if s, err := running.Inspect(t.Context(), "k"); err != nil || s.Spare != 1 {
				t.Fatalf("the store has not recovered: %+v, %v", s, err)
			}
		}
		from, to := b.lockerFor(r.old), b.lockerFor(r.new)
		if got, err := quorum.DuringChange(t.Context(), from, to); got != to {
			t.Errorf("DuringChange did not return the Locker of the new set: %v", err)
		}
		if report, err := quorum.Change(t.Context(), from, to, quorum.ChangeNone); err != nil || report.Stage != quorum.ChangeDone {
			t.Errorf("Change = %+v, %v, want the stage done", report, err)
		}
	})
}

func TestChangeCompletesWithoutTheOldStoresAfterDataLoss(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		must(t, b.lockerFor(r.old), "used")
		r.advance(0, quorum.ChangeOpened)
		b.memory[3].Restart(false)
		must(t, b.lockerFor(r.new), "k") // binds the empty store to the new set
		b.settle()
		b.down(0, 1, 2, 5)
		r.change(quorum.ChangeDone)
	})
}

func TestStoreThatMissedOnlyTheLastStageDoesNotBlockTheNextChange(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, layout{stores: []int{0, 1, 3}}}
		must(t, b.lockerFor(r.old), "used")
		r.advance(0, quorum.ChangeOpened)
		b.down(3)
		r.change(quorum.ChangeDone)
		b.heal(3)
		b.down(0)
		rollout{b, r.new, layout{stores: []int{1, 3, 4}}}.change(quorum.ChangeDone)
	})
}

func TestEmptyStoreThatAStaleClientBoundToTheJointSetRejoins(t *testing.T) {
	for _, end := range []quorum.ChangeStage{quorum.ChangeDone, quorum.ChangeOld} {
		for _, by := range []string{"a client", "the next change"} {
			t.Run(end.String()+"/"+by, func(t *testing.T) {
				inBubble(t, 5, func(t *testing.T, b *bed) {
					r := rollout{b, threeStores, layout{stores: []int{0, 1, 3}}}
					must(t, b.lockerFor(r.old), "used")
					r.advance(0, quorum.ChangeJoined)
					stale := quorum.Request{Set: serves(t, b, 0)[0], MaxTTL: 15 * time.Second, Limit: time.Second}
					r.advance(0, end)
					b.memory[0].Restart(false)
					if _, err := b.memory[0].ReadStep(t.Context(), stale); err != nil {
						t.Fatal(err)
					}
					current := map[quorum.ChangeStage]layout{quorum.ChangeDone: r.new, quorum.ChangeOld: r.old}[end]
					if by == "the next change" {
						rollout{b, current, layout{stores: []int{0, 1, 4}}}.advance(0, quorum.ChangeDone)
						return
					}
					must(t, b.lockerFor(current), "k")
					if b.settle(); !slices.Equal(serves(t, b, 0), serves(t, b, 1)) {
						t.Errorf("the store serves %v, and the others %v", serves(t, b, 0), serves(t, b, 1))
					}
				})
			})
		}
	}
}

func TestChangeRecoversAStoreThatAnOutdatedClientBound(t *testing.T) {
	inBubble(t, 4, func(t *testing.T, b *bed) {
		first := rollout{b, threeStores, layout{stores: []int{0, 1}}}
		outdated := b.lockerFor(first.old)
		must(t, outdated, "used")
		first.advance(0, quorum.ChangeDone)
		second := rollout{b, first.new, layout{stores: []int{0, 1, 3}}}
		second.advance(0, quorum.ChangeJoined)
		b.memory[0].Restart(false)
		_ = outdated.Check(t.Context())
		second.advance(0, quorum.ChangeDone)
	})
}

func TestRecoveryOnAnAbandonedJointSetStops(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		l := r.client()
		must(t, l, "used")
		r.advance(3*time.Second, quorum.ChangeJoined)
		joint := serves(t, b, 0)[0]
		b.memory[0].Restart(false)
		must(t, l, "k", quorum.AskOrder(quorum.AllAtOnce)) // finds the quarantine
		r.advance(3*time.Second, quorum.ChangeOld)
		usesJoint := func(c storetest.Call) bool { return c.Verb != storetest.VerbServes && c.Request.Set == joint }
		before := len(b.spoil[0].Log(usesJoint))
		if time.Sleep(time.Minute); len(b.spoil[0].Log(usesJoint)) != before {
			t.Errorf("the client still sends %v", b.spoil[0].Log(usesJoint)[before])
		}
	})
}

// A mistyped address must not take a store away from another deployment.
func TestClientsDoNotAdoptAStoreOfAnUnrelatedSet(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		must(t, b.lockerFor(r.old), "used")
		r.advance(0, quorum.ChangeDone)
		b.memory[3].Restart(false)
		_, _ = b.lockerFor(layout{stores: []int{3}}).TryAcquire(t.Context(), "k")
		l := b.lockerFor(r.new)
		must(t, l, "k")
		if b.settle(); !errors.Is(l.Check(t.Context()), quorum.ErrMismatch) {
			t.Errorf("the unrelated store now serves %v", serves(t, b, 3))
		}
	})
}

func TestEmptyOldStoreKeepsServingTheOldSetWhileJoining(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		used := b.lockerFor(r.old)
		must(t, used, "used")
		b.settle()
		_ = used.Close(t.Context())
		old := serves(t, b, 0)[0]
		b.memory[2].Restart(false)
		r.advance(0, quorum.ChangeJoining)
		if !slices.Contains(serves(t, b, 2), old) {
			t.Errorf("the store serves %v, and the other old stores %v", serves(t, b, 2), serves(t, b, 0))
		}
		lease := must(t, b.lockerFor(r.old), "k")
		time.Sleep(2 * time.Minute)
		b.down(0)
		if time.Sleep(time.Minute); lease.Err() != nil {
			t.Errorf("with one of three stores down: %v", lease.Err())
		}
	})
}

func TestAbandonClearsAnInterruptedChangeToAnotherSet(t *testing.T) {
	inBubble(t, 8, func(t *testing.T, b *bed) {
		must(t, b.lockerFor(threeStores), "used")
		b.settle()
		b.down(4, 5) // mistyped addresses
		_, _ = rollout{b, threeStores, otherStores}.attempt(quorum.ChangeJoining, 5*time.Second)
		corrected := rollout{b, threeStores, layout{stores: []int{3, 6, 7}}}
		corrected.advance(0, quorum.ChangeOld)
		corrected.advance(0, quorum.ChangeDone)
	})
}

func TestChangeWithoutValuesCompletesIfTheNewStoresRejectValues(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		must(t, b.lockerFor(r.old), "used")
		b.inject(onVerb(storetest.VerbValue, storetest.Fail(errors.New("permission denied"))), 3, 4, 5)
		if report, err := r.attempt(quorum.ChangeDone, time.Minute); err != nil {
			_, abandonErr := r.attempt(quorum.ChangeOld, time.Minute)
			t.Errorf("the change stopped at %v: %v\nabandon: %v", report.Stage, err, abandonErr)
		}
	})
}

func TestOneReadOnlyStoreDoesNotBlockAChange(t *testing.T) {
	for _, end := range []quorum.ChangeStage{quorum.ChangeDone, quorum.ChangeOld} {
		t.Run(end.String(), func(t *testing.T) {
			inBubble(t, 6, func(t *testing.T, b *bed) {
				r := rollout{b, threeStores, otherStores}
				must(t, b.lockerFor(r.old), "used")
				r.advance(0, quorum.ChangeJoining)
				if end == quorum.ChangeDone {
					b.inject(onVerb(storetest.VerbServe, storetest.Fail(errors.New("disk full"))), 2)
				} else {
					b.inject(onVerb(storetest.VerbServe, storetest.Fail(errors.New("disk full"))), 5)
				}
				if report, err := r.attempt(end, 2*time.Minute); report.Stage != end || errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Change stopped at %v: %v", report.Stage, err)
				}
			})
		})
	}
}

func TestBriefOutageDoesNotHideAnUnboundedJointFingerprint(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, layout{stores: threeStores.stores, maxTTL: 5 * time.Second}}
		must(t, b.lockerFor(r.old), "used")
		b.settle()
		b.beginUnbounded(t)
		b.down(0, 1, 2)
		time.AfterFunc(500*time.Millisecond, func() { b.heal(0, 1, 2) })
		if _, err := r.attempt(quorum.ChangeDone, time.Minute); err != nil {
			t.Error(err)
		}
	})
}

func TestRetriedChangeIsNotTakenOverByAnother(t *testing.T) {
	inBubble(t, 9, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		lease := must(t, r.client(), "k")
		r.advance(3*time.Second, quorum.ChangeJoining, quorum.ChangeOld)
		first := rollout{b.view(), r.old, r.new}
		first.down(2)
		first.change(quorum.ChangeJoining)
		second := rollout{b.view(), r.old, thirdStores}
		second.down(1)
		if _, err := second.attempt(quorum.ChangeDone, time.Minute); !errors.Is(err, quorum.ErrMismatch) {
			t.Errorf("the conflicting change returned %v, want ErrMismatch; the lease ended with %v", err, lease.Err())
		}
	})
}

// A survey may take a whole CallLimit, which must not count as a pause of the operator.
func TestOneSlowStoreDoesNotRestartTheWaitOfAChange(t *testing.T) {
	var surveys atomic.Int64
	everyOtherSurvey := func(c storetest.Call) bool { return c.Verb == storetest.VerbServes && surveys.Add(1)%2 == 0 }
	for name, c := range map[string]struct {
		maxTTL, callLimit time.Duration
		fault             storetest.Rule
	}{
		"slow responses": {3 * time.Second, 2 * time.Second, onVerb(storetest.VerbServes, storetest.Latency(1600*time.Millisecond))},
		"lost requests":  {2 * time.Second, 0, storetest.On(everyOtherSurvey, storetest.Hang())},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 6, func(t *testing.T, b *bed) {
				locker := func(stores []quorum.Store) *quorum.Locker {
					return b.lockerOf(mustCombine(t, quorum.Consensus(), stores...),
						quorum.MaxTTL(c.maxTTL), quorum.TTL(c.maxTTL), quorum.CallLimit(c.callLimit))
				}
				from, to := locker(b.members()[:3]), locker(b.members()[3:])
				b.acquireAbove(from, "k", 0)
				b.inject(c.fault, 0)
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				defer cancel()
				if report, err := quorum.Change(ctx, from, to, quorum.ChangeDone); err != nil {
					t.Errorf("Change stopped at %v: %v", report.Stage, err)
				}
			})
		})
	}
}

// Two surveys that together take longer than MaxTTL cannot show that the stores have stayed at one stage.
func TestChangeCompletesIfEverySurveyTakesMostOfMaxTTL(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		operator := b.view()
		operator.inject(onVerb(storetest.VerbServes, storetest.Latency(800*time.Millisecond)), 0, 1, 2, 3, 4, 5)
		patient := func(i int) *quorum.Locker {
			set := mustCombine(t, quorum.Consensus(), operator.spoil[i], operator.spoil[i+1], operator.spoil[i+2])
			return operator.lockerOf(set, quorum.MaxTTL(time.Second), quorum.TTL(time.Second), quorum.CallLimit(time.Second))
		}
		from, to := patient(0), patient(3)
		must(t, from, "used")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		if report, err := quorum.Change(ctx, from, to, quorum.ChangeDone); err != nil {
			t.Errorf("Change = %+v, %v", report, err)
		}
	})
}

// A sharded store rejects every update if its shards disagree.
func TestChangeSkipsAStoreThatRejectsUpdatesWithoutChanging(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		b.useOnce(r.old)
		r.advance(0, quorum.ChangeJoined)
		b.inject(onVerb(storetest.VerbServe, storetest.Fail(&quorum.RefusedError{Outcome: quorum.OutcomeMismatch})), 2)
		if report, err := r.attempt(quorum.ChangeDone, time.Minute); report.Stage != quorum.ChangeDone || report.Stores[2].Err == nil {
			t.Errorf("Change = %+v, %v; want it done, with an error for the third store", report, err)
		}
	})
}

// A second operator completes the change just after a slow one has raised two of the new stores.
func TestOvertakenOperatorKeepsTheValuesOfTheStoresThatItRaises(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		b.useOnce(r.old)
		r.advance(0, quorum.ChangeJoined)
		slow := r.without()
		for _, link := range slow.spoil[3:5] {
			link.Set(onVerb(storetest.VerbRaise, storetest.Do(func() {
				link.Set(onVerb(storetest.VerbReadStep, storetest.Latency(300*time.Millisecond)))
				time.Sleep(300 * time.Millisecond)
			})))
		}
		wait := slow.startChange(quorum.ChangeDone)
		time.Sleep(100 * time.Millisecond)
		r.advance(350*time.Millisecond, quorum.ChangeOpened, quorum.ChangeDone)
		wait()

		b.down(5)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // too short to give up on store 5
		defer cancel()
		if _, err := must(t, b.lockerFor(r.new), "k").Value(ctx); err != nil {
			t.Error(err)
		}
	})
}

func TestErrorsCountTheVotesOfEachSetDuringAChange(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		s := newMigration(t, b, []int{0, 1, 2}, []int{2, 3, 4})
		s.changeTo(t, quorum.ChangeJoining)
		b.down(3, 4)
		err := s.between.Check(t.Context())
		if want := "(3 granted, 2 needed in the old set; 1 granted, 2 needed in the new set: "; !errors.Is(err, quorum.ErrNoQuorum) || !strings.Contains(err.Error(), want) {
			t.Errorf("Check = %v, want ErrNoQuorum with %q", err, want)
		}
		if _, err := s.between.TryAcquire(t.Context(), "k"); err == nil || !strings.Contains(err.Error(), "2 needed in the new set") {
			t.Errorf("TryAcquire = %v, want the counts of each set", err)
		}
	})
}

func TestErrorsDistinguishACompletedChangeFromOneInProgress(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		s := newMigration(t, b, []int{0, 1, 2}, []int{1, 2, 3})
		expect := func(err error, want string) {
			t.Helper()
			if !errors.Is(err, quorum.ErrMismatch) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want ErrMismatch with %q", err, want)
			}
		}
		abandon := func() error {
			_, err := quorum.Change(t.Context(), s.old, s.new, quorum.ChangeOld)
			return err
		}
		s.changeTo(t, quorum.ChangeOpened)
		expect(s.old.Check(t.Context()), "a membership change is in progress")
		expect(abandon(), "complete it")
		b.down(3)
		if report, err := quorum.Change(t.Context(), s.old, s.new, quorum.ChangeDone); report.Stage != quorum.ChangeDone {
			t.Fatalf("Change = %+v, %v", report, err)
		}
		expect(s.old.Check(t.Context()), "the set of stores has changed")
		expect(abandon(), "already complete")
	})
}
