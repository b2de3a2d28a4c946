package api_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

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

// With an earlier release, raising MaxTTL to a minute and lowering it from a minute have the same joint
// fingerprint.
func TestClientDoesNotMistakeTheNextChangeOfMaxTTLForOneThatItMissed(t *testing.T) {
	with := func(maxTTL time.Duration) layout { return layout{stores: threeStores.stores, maxTTL: maxTTL} }
	inBubble(t, 3, func(t *testing.T, b *bed) {
		first, next := rollout{b, with(15 * time.Second), with(time.Minute)}, rollout{b, with(time.Minute), with(5 * time.Second)}
		b.useOnce(first.old)
		isolated := first.without()
		l := isolated.client()
		isolated.down(0, 1, 2)
		first.advance(time.Minute, quorum.ChangeDone)
		joint, err := quorum.Joint(b.set, b.set)
		if err != nil {
			t.Fatal(err)
		}
		old := serves(t, b, 0)
		for _, s := range b.memory {
			if err := s.Serve(t.Context(), b.request(""), old, append(slices.Clone(old), fingerprintOf(joint, time.Minute))); err != nil {
				t.Fatal(err)
			}
		}
		next.advance(0, quorum.ChangeJoined)
		isolated.heal(0, 1, 2)
		_, err = quorum.DuringChange(t.Context(), l, b.lockerFor(next.new))
		t.Log("DuringChange:", err)
		next.advance(0, quorum.ChangeOpened)
		if holder, err := l.Acquire(t.Context(), "k", quorum.Wait(time.Second), quorum.NoRenew()); err == nil {
			checkSingleHolder(t, holder, b.lockerFor(next.new), 10*time.Second)
		}
	})
}
