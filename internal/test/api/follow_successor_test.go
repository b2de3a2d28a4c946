package api_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// joinUnbounded brings a change that adds stores and raises MaxTTL to ChangeJoined, with the
// joint fingerprint that omits the shorter MaxTTL.
func (r rollout) joinUnbounded(t *testing.T) {
	scratch := rollout{newBed(t, len(r.memory), quorum.Consensus()), layout{stores: r.old.stores, maxTTL: r.new.maxTTL}, r.new}
	scratch.useOnce(scratch.old)
	scratch.advance(0, quorum.ChangeJoined)
	joint := serves(t, scratch.bed, 0)[0]
	for _, i := range r.new.stores {
		old := serves(t, r.bed, i)
		request := r.request("")
		if err := r.memory[i].Serve(t.Context(), request, old, append(old[:len(old):len(old)], joint)); err != nil {
			t.Fatal(err)
		}
	}
	r.advance(0, quorum.ChangeJoined)
	if got := serves(t, r.bed, 0); len(got) != 1 || got[0] != joint {
		t.Fatalf("store 0 serves %v, want %v", got, joint)
	}
}

func TestNextChangeWithAnUnboundedJointFingerprintKeepsTheShorterMaxTTL(t *testing.T) {
	short, long := layout{stores: threeStores.stores, maxTTL: 5 * time.Second}, layout{stores: threeStores.stores, maxTTL: time.Minute}
	for name, prepare := range map[string]func(b *bed) (l *quorum.Locker, reconnect func()){
		"the client followed no change": func(b *bed) (*quorum.Locker, func()) {
			b.useOnce(short)
			return b.lockerFor(short), func() {}
		},
		"the client missed a completed change": func(b *bed) (*quorum.Locker, func()) {
			b.useOnce(long)
			first := rollout{b, long, short}
			isolated := first.without()
			l := isolated.client()
			isolated.down(0, 1, 2)
			first.advance(0, quorum.ChangeDone)
			return l, func() { isolated.heal(0, 1, 2) }
		},
		"the previous change never began": func(b *bed) (*quorum.Locker, func()) {
			b.useOnce(short)
			return rollout{b, short, long}.client(), func() {}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 5, func(t *testing.T, b *bed) {
				l, reconnect := prepare(b)
				next := rollout{b, short, layout{stores: []int{0, 1, 2, 3, 4}, maxTTL: time.Minute}}
				next.joinUnbounded(t)
				reconnect()
				to := b.lockerFor(next.new)
				result, err := quorum.DuringChange(t.Context(), l, to)
				if err != nil {
					t.Fatal(err)
				}
				defer result.Close(context.Background())
				holder := must(t, result, "k", quorum.Wait(time.Minute))
				next.advance(0, quorum.ChangeOld)
				checkSingleHolder(t, holder, b.lockerFor(short), 10*time.Second)
			})
		})
	}
}

func TestLeaseOfThePreviousChangeIsResumedWhileTheNextIsJoining(t *testing.T) {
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
		lease := must(t, joint, "k")
		b.settle()
		data, err := lease.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		r.advance(0, quorum.ChangeDone)
		next := rollout{b, otherStores, thirdStores}
		next.follow(ahead)
		next.advance(2*time.Second, quorum.ChangeJoining)
		if _, err := ahead.Resume(t.Context(), data); err != nil {
			t.Error(err)
		}
	})
}

func TestClientThatMissedAnAbandonFollowsTheNextChange(t *testing.T) {
	for _, stage := range []quorum.ChangeStage{quorum.ChangeJoined, quorum.ChangeDone} {
		t.Run(stage.String(), func(t *testing.T) {
			inBubble(t, 9, func(t *testing.T, b *bed) {
				first := rollout{b, threeStores, otherStores}
				isolated := first.without()
				l := isolated.client()
				first.advance(3*time.Second, quorum.ChangeJoined)
				isolated.down(0, 1, 2)
				first.advance(0, quorum.ChangeOld)
				next := rollout{b, threeStores, thirdStores}
				next.advance(0, stage)
				isolated.heal(0, 1, 2)
				must(t, next.follow(l), "k", quorum.Wait(0))
			})
		})
	}
}

func TestClientDoesNotReturnToTheMaxTTLOfAChangeThatNeverBegan(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		old := layout{stores: threeStores.stores, maxTTL: time.Minute}
		l := rollout{b, old, layout{stores: old.stores, maxTTL: 5 * time.Second}}.client()
		must(t, l, "used")
		next := rollout{b, old, layout{stores: []int{0, 1, 2, 3, 4}, maxTTL: time.Minute}}
		next.advance(0, quorum.ChangeJoined)
		next.follow(l)
		next.advance(3*time.Second, quorum.ChangeOld)
		must(t, l, "k", quorum.Wait(5*time.Second), quorum.TTL(time.Minute))
	})
}

// The connections return while DuringChange is reading the stages of the possible changes.
func TestShorterMaxTTLIsKeptIfOneReadingOfTheNextChangeFails(t *testing.T) {
	short, long := layout{stores: threeStores.stores, maxTTL: 5 * time.Second}, layout{stores: threeStores.stores, maxTTL: time.Minute}
	for outage := 500 * time.Millisecond; outage < 16*time.Second; outage += 2 * time.Second {
		t.Run(fmt.Sprint(outage), func(t *testing.T) {
			inBubble(t, 5, func(t *testing.T, b *bed) {
				b.useOnce(long)
				first := rollout{b, long, short}
				isolated := first.without()
				l := isolated.client()
				isolated.down(0, 1, 2)
				first.advance(0, quorum.ChangeDone)
				next := rollout{b, short, layout{stores: []int{0, 1, 2, 3, 4}, maxTTL: time.Minute}}
				next.joinUnbounded(t)
				isolated.hang(0, 1, 2, 3, 4)
				time.AfterFunc(outage, func() { isolated.heal(0, 1, 2, 3, 4) })
				result, err := quorum.DuringChange(t.Context(), l, isolated.lockerFor(next.new))
				time.Sleep(outage)
				if err != nil {
					t.Log(err) // the caller repeats the call
					return
				}
				defer result.Close(context.Background())
				holder := must(t, result, "k", quorum.Wait(time.Minute))
				next.advance(0, quorum.ChangeOld)
				checkSingleHolder(t, holder, b.lockerFor(short), 10*time.Second)
			})
		})
	}
}

// The stores fail after DuringChange has found that they serve no set of the previous change.
func TestShorterMaxTTLIsKeptIfEveryReadingOfTheNextChangeFails(t *testing.T) {
	short, long := layout{stores: threeStores.stores, maxTTL: 5 * time.Second}, layout{stores: threeStores.stores, maxTTL: time.Minute}
	inBubble(t, 5, func(t *testing.T, b *bed) {
		b.useOnce(long)
		first := rollout{b, long, short}
		isolated := first.without()
		l := isolated.client()
		isolated.down(0, 1, 2)
		first.advance(0, quorum.ChangeDone)
		next := rollout{b, short, layout{stores: []int{0, 1, 2, 3, 4}, maxTTL: time.Minute}}
		next.joinUnbounded(t)
		isolated.inject(storetest.Always(storetest.Latency(10*time.Millisecond)), 0, 1, 2)
		time.AfterFunc(15*time.Millisecond, func() { isolated.down(0, 1, 2, 3, 4) })
		result, err := quorum.DuringChange(t.Context(), l, isolated.lockerFor(next.new))
		time.Sleep(time.Second)
		if isolated.heal(0, 1, 2, 3, 4); err != nil {
			t.Log(err) // the caller repeats the call
			return
		}
		defer result.Close(context.Background())
		holder := must(t, result, "k", quorum.Wait(time.Minute))
		next.advance(0, quorum.ChangeOld)
		checkSingleHolder(t, holder, b.lockerFor(short), 10*time.Second)
	})
}

func TestCanceledDuringChangeDoesNotReportAnOutage(t *testing.T) {
	inBubble(t, 9, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		b.useOnce(r.old)
		client := r.client()
		r.advance(3*time.Second, quorum.ChangeJoined)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		b.inject(storetest.Always(storetest.Latency(time.Millisecond)), 0, 1, 2, 3, 4, 5)
		_, err := quorum.DuringChange(ctx, client, b.lockerFor(thirdStores))
		if !errors.Is(err, context.Canceled) || errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("DuringChange = %v, want only the cancellation", err)
		}
	})
}

func TestClientWithACappedTTLResumesALeaseOfTheJointSet(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		b.allowHandovers()
		old := layout{stores: threeStores.stores, maxTTL: time.Minute}
		capped := rollout{b, old, layout{stores: old.stores, maxTTL: 5 * time.Second}}.client()
		must(t, capped, "used")
		next := rollout{b, old, layout{stores: []int{0, 1, 2, 3, 4}, maxTTL: time.Minute}}
		other := next.client()
		next.advance(3*time.Second, quorum.ChangeJoined)
		next.follow(capped)
		lease := must(t, other, "k")
		b.settle()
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
	inBubble(t, 5, func(t *testing.T, b *bed) {
		old := layout{stores: []int{0, 1, 2, 3, 4}, maxTTL: time.Minute}
		abandoned := rollout{b, old, layout{stores: threeStores.stores, maxTTL: 30 * time.Second}}
		next := rollout{b, old, layout{stores: threeStores.stores, maxTTL: time.Minute}}
		client := b.lockerFor(old)
		lease := must(t, client, "k")
		if _, err := quorum.DuringChange(t.Context(), client, b.lockerFor(abandoned.new)); err != nil {
			t.Fatal(err)
		}
		abandoned.advance(5*time.Second, quorum.ChangeJoining)
		abandoned.advance(5*time.Second, quorum.ChangeOld)
		next.advance(0, quorum.ChangeJoining)
		between, err := quorum.DuringChange(t.Context(), client, b.lockerFor(next.new))
		if err != nil {
			t.Fatal(err)
		}
		defer between.Close(t.Context())
		if _, err := client.Acquire(t.Context(), "long", quorum.TTL(time.Minute)); !errors.Is(err, quorum.ErrInvalidTTL) {
			t.Errorf("Acquire = %v during the change, want ErrInvalidTTL", err)
		}
		next.advance(time.Minute, quorum.ChangeDone)
		if err := lease.Extend(t.Context(), time.Minute); err != nil {
			t.Error(err)
		}
	})
}
