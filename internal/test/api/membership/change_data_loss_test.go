package membership_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// startChange runs a change in the background. The returned function waits for its end.
func startChange(r testbed.Rollout, stage quorum.ChangeStage) (wait func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if report, err := r.Attempt(stage, 2*time.Minute); report == nil || report.Stage != stage {
			r.T.Errorf("Change to %v = %+v, %v", stage, report, err)
		}
	}()
	return func() { <-done }
}

// joinReversibly takes the change to ChangeJoined. The returned function makes stores serve the old
// set again, as the delayed requests of an abandon without stamps would.
func joinReversibly(r testbed.Rollout) (restore func(stores ...int)) {
	r.Advance(0, quorum.ChangeJoining)
	joining := serves(r.T, r.Bed, 0)
	r.Advance(0, quorum.ChangeJoined)
	return func(stores ...int) {
		for _, i := range stores {
			if err := r.Memory[i].Serve(r.T.Context(), r.Request(""), serves(r.T, r.Bed, i), joining); err != nil {
				r.T.Fatal(err)
			}
		}
	}
}

func TestDelayedAbandonDoesNotShortenTheWaitOfTheRetry(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		testbed.Must(t, b.LockerFor(r.Old), "used")
		restore := joinReversibly(r)

		retry := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		wait := startChange(retry, quorum.ChangeDone)
		time.Sleep(10500 * time.Millisecond) // before the retry reads the stores again
		restore(0, 1)
		holder := testbed.Must(t, b.LockerFor(r.Old), "k", quorum.Wait(time.Second))
		retry.Down(0)
		wait()
		testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
	})
}

func TestAbandonAfterACommittedStoreLostItsDataAdmitsNoSecondHolder(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		holder := testbed.Must(t, r.Client(), "k")
		r.Advance(3*time.Second, quorum.ChangeJoined)

		isolated := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New} // reaches only the stores 0 and 2
		contender := isolated.Client()
		isolated.Down(1, 3, 4, 5)
		first := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		first.Down(2)
		isolated.Down(0)
		first.Change(quorum.ChangeOpened)
		time.Sleep(3 * time.Second)

		b.Memory[0].Restart(false)
		isolated.Heal(0)
		_, _ = contender.TryAcquire(t.Context(), "k") // binds the empty store to the joint set
		if _, err := isolated.Attempt(quorum.ChangeOld, 20*time.Second); err != nil {
			t.Log(err)
			return
		}
		testbed.CheckSingleHolder(t, holder, contender, 2*time.Minute)
	})
}

func TestDataLossDuringTheWaitDoesNotLetAnOldLeaseOutlastIt(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		client := b.View()
		contender := quorum.Request{Key: "k", TTL: 3 * time.Second, MaxTTL: 15 * time.Second, Limit: time.Second}
		testbed.Must(t, b.LockerFor(r.Old), "used")
		b.Settle()
		contender.Set, contender.Owner.ID[0] = serves(t, b, 0)[0], 1
		if _, err := b.Memory[0].Acquire(t.Context(), contender); err != nil { // the holder gets no vote there
			t.Fatal(err)
		}
		holder := testbed.Must(t, client.LockerFor(r.Old), "k")
		b.Settle()
		client.Inject(testbed.OnVerb(storetest.VerbExtend, storetest.Latency(50*time.Millisecond)), 1)
		r.Advance(0, quorum.ChangeJoining)
		operator := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		operator.Down(2)
		wait := startChange(operator, quorum.ChangeDone)
		time.Sleep(time.Second)
		b.Memory[0].Restart(false)
		operator.Heal(2)
		operator.Down(0)
		wait()
		testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
	})
}

func TestOutdatedClientGetsNoQuorumFromAReplacedStoreAndAnEmptyOne(t *testing.T) {
	testbed.InBubble(t, 4, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{0, 1, 3}}}
		outdated := b.LockerFor(r.Old)
		testbed.Must(t, outdated, "used")
		b.Down(2)
		r.Change(quorum.ChangeDone)
		b.Heal(2)
		time.Sleep(time.Minute)
		b.Memory[0].Restart(false)
		holder, err := outdated.Acquire(t.Context(), "k", quorum.Wait(2*time.Minute))
		if err == nil {
			testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 3*time.Second)
		}
	})
}

func TestOutdatedClientDoesNotShortenAQuarantineAfterMaxTTLWasRaised(t *testing.T) {
	for _, delay := range []time.Duration{0, 8 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				r := testbed.Rollout{Bed: b, Old: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 5 * time.Second}, New: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: time.Minute}}
				outdated := b.LockerFor(r.Old)
				testbed.Must(t, outdated, "used")
				r.Advance(time.Minute, quorum.ChangeDone)
				client := b.View()
				client.Down(2)
				holder := testbed.Must(t, client.LockerFor(r.New), "k", quorum.TTL(time.Minute), quorum.NoRenew())
				b.Settle()
				b.Memory[0].Restart(false)
				_, _ = outdated.TryAcquire(t.Context(), "other", quorum.AskOrder(quorum.AllAtOnce))
				time.Sleep(delay)
				testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 45*time.Second)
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
			testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
				r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
				b.UseOnce(r.Old)
				r.Without(c.missed...).Change(quorum.ChangeDone)
				holder := testbed.Must(t, r.Without(c.missed...).LockerFor(r.New), "k", quorum.NoRenew())
				if err := holder.SetValue(t.Context(), "written after the change"); err != nil {
					t.Fatal(err)
				}
				b.Settle()
				for _, i := range c.lost {
					b.Memory[i].Restart(false)
				}
				_, _ = r.Attempt(quorum.ChangeDone, 2*time.Second) // interrupted
				checkNotAbandonable(r, t, holder)
			})
		})
	}
}

func TestChangeCompletesWithoutClientsAfterAnOpenedMajorityLostItsData(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		l := b.LockerFor(r.Old)
		if err := testbed.Must(t, l, "k").SetValue(t.Context(), "v"); err != nil {
			t.Fatal(err)
		}
		_ = l.Close(t.Context())
		r.Advance(0, quorum.ChangeOpened)
		b.Memory[3].Restart(false)
		b.Memory[4].Restart(false)
		r.Change(quorum.ChangeDone)
		if value, err := b.LockerFor(r.New).Value(t.Context(), "k"); value != "v" || err != nil {
			t.Errorf("Value = %q, %v", value, err)
		}
	})
}
