package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// startChange runs a change in the background. The returned function waits for its end.
func (r rollout) startChange(stage quorum.ChangeStage) (wait func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if report, err := r.attempt(stage, 2*time.Minute); report == nil || report.Stage != stage {
			r.t.Errorf("Change to %v = %+v, %v", stage, report, err)
		}
	}()
	return func() { <-done }
}

func checkSingleHolder(t *testing.T, holder *quorum.Lease, contender *quorum.Locker, wait time.Duration) {
	t.Helper()
	if other, err := contender.Acquire(t.Context(), holder.Key(), quorum.Wait(wait)); err == nil && holder.Err() == nil {
		t.Errorf("two holders, with tokens %d and %d; the first is valid for %v", holder.Token(), other.Token(), holder.Remaining())
	}
}

// joinReversibly takes the change to ChangeJoined. The returned function makes stores serve the old
// set again, as the delayed requests of an abandon without stamps would.
func (r rollout) joinReversibly() (restore func(stores ...int)) {
	r.advance(0, quorum.ChangeJoining)
	joining := serves(r.t, r.bed, 0)
	r.advance(0, quorum.ChangeJoined)
	return func(stores ...int) {
		for _, i := range stores {
			if err := r.memory[i].Serve(r.t.Context(), r.request(""), serves(r.t, r.bed, i), joining); err != nil {
				r.t.Fatal(err)
			}
		}
	}
}

func TestDelayedAbandonDoesNotShortenTheWaitOfTheRetry(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		must(t, b.lockerFor(r.old), "used")
		restore := r.joinReversibly()

		retry := rollout{b.view(), r.old, r.new}
		wait := retry.startChange(quorum.ChangeDone)
		time.Sleep(10500 * time.Millisecond) // before the retry reads the stores again
		restore(0, 1)
		holder := must(t, b.lockerFor(r.old), "k", quorum.Wait(time.Second))
		retry.down(0)
		wait()
		checkSingleHolder(t, holder, b.lockerFor(r.new), 0)
	})
}

func TestAbandonAfterACommittedStoreLostItsDataAdmitsNoSecondHolder(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		holder := must(t, r.client(), "k")
		r.advance(3*time.Second, quorum.ChangeJoined)

		isolated := rollout{b.view(), r.old, r.new} // reaches only the stores 0 and 2
		contender := isolated.client()
		isolated.down(1, 3, 4, 5)
		first := rollout{b.view(), r.old, r.new}
		first.down(2)
		isolated.down(0)
		first.change(quorum.ChangeOpened)
		time.Sleep(3 * time.Second)

		b.memory[0].Restart(false)
		isolated.heal(0)
		_, _ = contender.TryAcquire(t.Context(), "k") // binds the empty store to the joint set
		if _, err := isolated.attempt(quorum.ChangeOld, 20*time.Second); err != nil {
			t.Log(err)
			return
		}
		checkSingleHolder(t, holder, contender, 2*time.Minute)
	})
}

func TestDataLossDuringTheWaitDoesNotLetAnOldLeaseOutlastIt(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		client := b.view()
		contender := quorum.Request{Key: "k", TTL: 3 * time.Second, MaxTTL: 15 * time.Second, Limit: time.Second}
		must(t, b.lockerFor(r.old), "used")
		b.settle()
		contender.Set, contender.Owner.ID[0] = serves(t, b, 0)[0], 1
		if _, err := b.memory[0].Acquire(t.Context(), contender); err != nil { // the holder gets no vote there
			t.Fatal(err)
		}
		holder := must(t, client.lockerFor(r.old), "k")
		b.settle()
		client.inject(onVerb(storetest.VerbExtend, storetest.Latency(50*time.Millisecond)), 1)
		r.advance(0, quorum.ChangeJoining)
		operator := rollout{b.view(), r.old, r.new}
		operator.down(2)
		wait := operator.startChange(quorum.ChangeDone)
		time.Sleep(time.Second)
		b.memory[0].Restart(false)
		operator.heal(2)
		operator.down(0)
		wait()
		checkSingleHolder(t, holder, b.lockerFor(r.new), 0)
	})
}

func TestOutdatedClientGetsNoQuorumFromAReplacedStoreAndAnEmptyOne(t *testing.T) {
	inBubble(t, 4, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, layout{stores: []int{0, 1, 3}}}
		outdated := b.lockerFor(r.old)
		must(t, outdated, "used")
		b.down(2)
		r.change(quorum.ChangeDone)
		b.heal(2)
		time.Sleep(time.Minute)
		b.memory[0].Restart(false)
		holder, err := outdated.Acquire(t.Context(), "k", quorum.Wait(2*time.Minute))
		if err == nil {
			checkSingleHolder(t, holder, b.lockerFor(r.new), 3*time.Second)
		}
	})
}

func TestOutdatedClientDoesNotShortenAQuarantineAfterMaxTTLWasRaised(t *testing.T) {
	for _, delay := range []time.Duration{0, 8 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				r := rollout{b, layout{stores: threeStores.stores, maxTTL: 5 * time.Second}, layout{stores: threeStores.stores, maxTTL: time.Minute}}
				outdated := b.lockerFor(r.old)
				must(t, outdated, "used")
				r.advance(time.Minute, quorum.ChangeDone)
				client := b.view()
				client.down(2)
				holder := must(t, client.lockerFor(r.new), "k", quorum.TTL(time.Minute), quorum.NoRenew())
				b.settle()
				b.memory[0].Restart(false)
				_, _ = outdated.TryAcquire(t.Context(), "other", quorum.AskOrder(quorum.AllAtOnce))
				time.Sleep(delay)
				checkSingleHolder(t, holder, b.lockerFor(r.new), 45*time.Second)
			})
		})
	}
}

func TestRepeatedChangeDoesNotMakeACompletedChangeAbandonable(t *testing.T) {
	for name, c := range map[string]struct{ missed, lost []int }{
		"two new stores lose their data":                {nil, []int{3, 4}},
		"one missed the change, another loses its data": {[]int{4}, []int{3}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 6, func(t *testing.T, b *bed) {
				r := rollout{b, threeStores, otherStores}
				b.useOnce(r.old)
				r.without(c.missed...).change(quorum.ChangeDone)
				holder := must(t, r.without(c.missed...).lockerFor(r.new), "k", quorum.NoRenew())
				if err := holder.SetValue(t.Context(), "written after the change"); err != nil {
					t.Fatal(err)
				}
				b.settle()
				for _, i := range c.lost {
					b.memory[i].Restart(false)
				}
				_, _ = r.attempt(quorum.ChangeDone, 2*time.Second) // interrupted
				r.checkNotAbandonable(t, holder)
			})
		})
	}
}

func TestChangeCompletesWithoutClientsAfterAnOpenedMajorityLostItsData(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		l := b.lockerFor(r.old)
		if err := must(t, l, "k").SetValue(t.Context(), "v"); err != nil {
			t.Fatal(err)
		}
		_ = l.Close(t.Context())
		r.advance(0, quorum.ChangeOpened)
		b.memory[3].Restart(false)
		b.memory[4].Restart(false)
		r.change(quorum.ChangeDone)
		if value, err := b.lockerFor(r.new).Value(t.Context(), "k"); value != "v" || err != nil {
			t.Errorf("Value = %q, %v", value, err)
		}
	})
}
