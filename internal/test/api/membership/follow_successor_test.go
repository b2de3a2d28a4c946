package membership_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// joinUnbounded brings a change that adds stores and raises MaxTTL to ChangeJoined, with the
// joint fingerprint that omits the shorter MaxTTL.
func joinUnbounded(r testbed.Rollout, t *testing.T) {
	scratch := testbed.Rollout{Bed: testbed.NewBed(t, len(r.Memory), quorum.Consensus()), Old: testbed.Layout{Stores: r.Old.Stores, MaxTTL: r.New.MaxTTL}, New: r.New}
	scratch.UseOnce(scratch.Old)
	scratch.Advance(0, quorum.ChangeJoined)
	joint := serves(t, scratch.Bed, 0)[0]
	for _, i := range r.New.Stores {
		old := serves(t, r.Bed, i)
		request := r.Request("")
		if err := r.Memory[i].Serve(t.Context(), request, old, append(old[:len(old):len(old)], joint)); err != nil {
			t.Fatal(err)
		}
	}
	r.Advance(0, quorum.ChangeJoined)
	if got := serves(t, r.Bed, 0); len(got) != 1 || got[0] != joint {
		t.Fatalf("store 0 serves %v, want %v", got, joint)
	}
}

func TestNextChangeWithAnUnboundedJointFingerprintKeepsTheShorterMaxTTL(t *testing.T) {
	short, long := testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 5 * time.Second}, testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: time.Minute}
	for name, prepare := range map[string]func(b *testbed.Bed) (l *quorum.Locker, reconnect func()){
		"the client followed no change": func(b *testbed.Bed) (*quorum.Locker, func()) {
			b.UseOnce(short)
			return b.LockerFor(short), func() {}
		},
		"the client missed a completed change": func(b *testbed.Bed) (*quorum.Locker, func()) {
			b.UseOnce(long)
			first := testbed.Rollout{Bed: b, Old: long, New: short}
			isolated := first.Without()
			l := isolated.Client()
			isolated.Down(0, 1, 2)
			first.Advance(0, quorum.ChangeDone)
			return l, func() { isolated.Heal(0, 1, 2) }
		},
		"the previous change never began": func(b *testbed.Bed) (*quorum.Locker, func()) {
			b.UseOnce(short)
			return testbed.Rollout{Bed: b, Old: short, New: long}.Client(), func() {}
		},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
				l, reconnect := prepare(b)
				next := testbed.Rollout{Bed: b, Old: short, New: testbed.Layout{Stores: []int{0, 1, 2, 3, 4}, MaxTTL: time.Minute}}
				joinUnbounded(next, t)
				reconnect()
				to := b.LockerFor(next.New)
				result, err := quorum.DuringChange(t.Context(), l, to)
				if err != nil {
					t.Fatal(err)
				}
				defer result.Close(context.Background())
				holder := testbed.Must(t, result, "k", quorum.Wait(time.Minute))
				next.Advance(0, quorum.ChangeOld)
				testbed.CheckSingleHolder(t, holder, b.LockerFor(short), 10*time.Second)
			})
		})
	}
}

func TestLeaseOfThePreviousChangeIsResumedWhileTheNextIsJoining(t *testing.T) {
	testbed.InBubble(t, 9, func(t *testing.T, b *testbed.Bed) {
		b.AllowHandovers()
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		ahead := r.Client()
		r.Advance(0, quorum.ChangeJoined)
		joint, err := quorum.Between(b.LockerFor(r.Old), b.LockerFor(r.New))
		if err != nil {
			t.Fatal(err)
		}
		defer joint.Close(t.Context())
		r.Advance(0, quorum.ChangeOpened)
		lease := testbed.Must(t, joint, "k")
		b.Settle()
		data, err := lease.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		r.Advance(0, quorum.ChangeDone)
		next := testbed.Rollout{Bed: b, Old: testbed.OtherStores, New: thirdStores}
		next.Follow(ahead)
		next.Advance(2*time.Second, quorum.ChangeJoining)
		if _, err := ahead.Resume(t.Context(), data); err != nil {
			t.Error(err)
		}
	})
}

func TestClientThatMissedAnAbandonFollowsTheNextChange(t *testing.T) {
	for _, stage := range []quorum.ChangeStage{quorum.ChangeJoined, quorum.ChangeDone} {
		t.Run(stage.String(), func(t *testing.T) {
			testbed.InBubble(t, 9, func(t *testing.T, b *testbed.Bed) {
				first := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
				isolated := first.Without()
				l := isolated.Client()
				first.Advance(3*time.Second, quorum.ChangeJoined)
				isolated.Down(0, 1, 2)
				first.Advance(0, quorum.ChangeOld)
				next := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: thirdStores}
				next.Advance(0, stage)
				isolated.Heal(0, 1, 2)
				testbed.Must(t, next.Follow(l), "k", quorum.Wait(0))
			})
		})
	}
}

func TestClientDoesNotReturnToTheMaxTTLOfAChangeThatNeverBegan(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		old := testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: time.Minute}
		l := testbed.Rollout{Bed: b, Old: old, New: testbed.Layout{Stores: old.Stores, MaxTTL: 5 * time.Second}}.Client()
		testbed.Must(t, l, "used")
		next := testbed.Rollout{Bed: b, Old: old, New: testbed.Layout{Stores: []int{0, 1, 2, 3, 4}, MaxTTL: time.Minute}}
		next.Advance(0, quorum.ChangeJoined)
		next.Follow(l)
		next.Advance(3*time.Second, quorum.ChangeOld)
		testbed.Must(t, l, "k", quorum.Wait(5*time.Second), quorum.TTL(time.Minute))
	})
}

// The connections return while DuringChange is reading the stages of the possible changes.
func TestShorterMaxTTLIsKeptIfOneReadingOfTheNextChangeFails(t *testing.T) {
	short, long := testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 5 * time.Second}, testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: time.Minute}
	for outage := 500 * time.Millisecond; outage < 16*time.Second; outage += 2 * time.Second {
		t.Run(fmt.Sprint(outage), func(t *testing.T) {
			testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
				b.UseOnce(long)
				first := testbed.Rollout{Bed: b, Old: long, New: short}
				isolated := first.Without()
				l := isolated.Client()
				isolated.Down(0, 1, 2)
				first.Advance(0, quorum.ChangeDone)
				next := testbed.Rollout{Bed: b, Old: short, New: testbed.Layout{Stores: []int{0, 1, 2, 3, 4}, MaxTTL: time.Minute}}
				joinUnbounded(next, t)
				isolated.Hang(0, 1, 2, 3, 4)
				time.AfterFunc(outage, func() { isolated.Heal(0, 1, 2, 3, 4) })
				result, err := quorum.DuringChange(t.Context(), l, isolated.LockerFor(next.New))
				time.Sleep(outage)
				if err != nil {
					t.Log(err) // the caller repeats the call
					return
				}
				defer result.Close(context.Background())
				holder := testbed.Must(t, result, "k", quorum.Wait(time.Minute))
				next.Advance(0, quorum.ChangeOld)
				testbed.CheckSingleHolder(t, holder, b.LockerFor(short), 10*time.Second)
			})
		})
	}
}

// The stores fail after DuringChange has found that they serve no set of the previous change.
func TestShorterMaxTTLIsKeptIfEveryReadingOfTheNextChangeFails(t *testing.T) {
	short, long := testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 5 * time.Second}, testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: time.Minute}
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		b.UseOnce(long)
		first := testbed.Rollout{Bed: b, Old: long, New: short}
		isolated := first.Without()
		l := isolated.Client()
		isolated.Down(0, 1, 2)
		first.Advance(0, quorum.ChangeDone)
		next := testbed.Rollout{Bed: b, Old: short, New: testbed.Layout{Stores: []int{0, 1, 2, 3, 4}, MaxTTL: time.Minute}}
		joinUnbounded(next, t)
		isolated.Inject(storetest.Always(storetest.Latency(10*time.Millisecond)), 0, 1, 2)
		time.AfterFunc(15*time.Millisecond, func() { isolated.Down(0, 1, 2, 3, 4) })
		result, err := quorum.DuringChange(t.Context(), l, isolated.LockerFor(next.New))
		time.Sleep(time.Second)
		if isolated.Heal(0, 1, 2, 3, 4); err != nil {
			t.Log(err) // the caller repeats the call
			return
		}
		defer result.Close(context.Background())
		holder := testbed.Must(t, result, "k", quorum.Wait(time.Minute))
		next.Advance(0, quorum.ChangeOld)
		testbed.CheckSingleHolder(t, holder, b.LockerFor(short), 10*time.Second)
	})
}

func TestCanceledDuringChangeDoesNotReportAnOutage(t *testing.T) {
	testbed.InBubble(t, 9, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		client := r.Client()
		r.Advance(3*time.Second, quorum.ChangeJoined)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		b.Inject(storetest.Always(storetest.Latency(time.Millisecond)), 0, 1, 2, 3, 4, 5)
		_, err := quorum.DuringChange(ctx, client, b.LockerFor(thirdStores))
		if !errors.Is(err, context.Canceled) || errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("DuringChange = %v, want only the cancellation", err)
		}
	})
}

func TestClientWithACappedTTLResumesALeaseOfTheJointSet(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		b.AllowHandovers()
		old := testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: time.Minute}
		capped := testbed.Rollout{Bed: b, Old: old, New: testbed.Layout{Stores: old.Stores, MaxTTL: 5 * time.Second}}.Client()
		testbed.Must(t, capped, "used")
		next := testbed.Rollout{Bed: b, Old: old, New: testbed.Layout{Stores: []int{0, 1, 2, 3, 4}, MaxTTL: time.Minute}}
		other := next.Client()
		next.Advance(3*time.Second, quorum.ChangeJoined)
		next.Follow(capped)
		lease := testbed.Must(t, other, "k")
		b.Settle()
		data, err := lease.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := capped.Resume(t.Context(), data); err != nil {
			t.Error(err)
		}
	})
}

// The second change differs from the abandoned one only in that it keeps MaxTTL. Its fingerprint is
// also the unbounded joint fingerprint of the first change, so the lower limit stays until the end.
func TestLateClientAcceptsTheChangeAfterAnAbandonedOne(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		old := testbed.Layout{Stores: []int{0, 1, 2, 3, 4}, MaxTTL: time.Minute}
		abandoned := testbed.Rollout{Bed: b, Old: old, New: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 30 * time.Second}}
		next := testbed.Rollout{Bed: b, Old: old, New: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: time.Minute}}
		client := b.LockerFor(old)
		lease := testbed.Must(t, client, "k")
		if _, err := quorum.DuringChange(t.Context(), client, b.LockerFor(abandoned.New)); err != nil {
			t.Fatal(err)
		}
		abandoned.Advance(5*time.Second, quorum.ChangeJoining)
		abandoned.Advance(5*time.Second, quorum.ChangeOld)
		next.Advance(0, quorum.ChangeJoining)
		between, err := quorum.DuringChange(t.Context(), client, b.LockerFor(next.New))
		if err != nil {
			t.Fatal(err)
		}
		defer between.Close(t.Context())
		if _, err := client.Acquire(t.Context(), "long", quorum.TTL(time.Minute)); !errors.Is(err, quorum.ErrInvalidTTL) {
			t.Errorf("Acquire = %v during the change, want ErrInvalidTTL", err)
		}
		next.Advance(time.Minute, quorum.ChangeDone)
		if err := lease.Extend(t.Context(), time.Minute); err != nil {
			t.Error(err)
		}
	})
}
