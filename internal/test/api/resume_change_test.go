package api_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// checkSpentWhileOpening delivers data repeatedly while the change advances. Each delivery extends any
// remaining votes of the transfer lock, so they can outlast the wait before the new set opens.
func (r rollout) checkSpentWhileOpening(data []byte, holder *quorum.Lease) {
	r.t.Helper()
	receiver, opened := r.client(), make(chan struct{})
	go func() { // exits when the new set is open
		defer close(opened)
		r.advance(0, quorum.ChangeOpened)
	}()
	defer func() { <-opened }()
	for range 4 {
		time.Sleep(10 * time.Second)
		if _, err := receiver.Resume(r.t.Context(), data); !errors.Is(err, quorum.ErrNotHeld) {
			r.t.Fatalf("repeated Resume = %v, want ErrNotHeld; the first lease reports %v", err, holder.Err())
		}
	}
}

// The first receiver has not noticed the change, but the transfer lock also has votes in the added stores.
func TestLeaseOfTheJointSetIsResumedOnlyOnce(t *testing.T) {
	for change, sets := range map[string][2]layout{"all replaced": {threeStores, otherStores}, "one to three": {{stores: []int{0}}, threeStores}} {
		for name, fault := range map[string]storetest.Fault{"distant": storetest.Latency(10 * time.Millisecond), "down": refuseConnection} {
			t.Run(change+"/"+name, func(t *testing.T) {
				inBubble(t, 6, func(t *testing.T, b *bed) {
					b.allowHandovers()
					r := rollout{b, sets[0], sets[1]}
					links := rollout{b.view(), r.old, r.new}
					behind := links.client()
					r.advance(0, quorum.ChangeJoining)
					data := mustMarshal(t, must(t, r.client(), "k"))
					links.inject(storetest.Always(fault), r.new.stores[1:]...)
					first, err := behind.Resume(t.Context(), data)
					links.heal(r.new.stores...)
					if name == "down" && errors.Is(err, quorum.ErrNoQuorum) {
						first = mustResume(t, behind, data)
					} else if err != nil {
						t.Fatal(err)
					}
					r.checkSpentWhileOpening(data, first)
				})
			})
		}
	}
}

// The transfer lock gets votes in the added stores during Resume, and keeps them.
func TestLeaseOfTheOldSetIsResumedOnlyOnceIfTheAddedStoresMissARelease(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		b.allowHandovers()
		r := rollout{b, threeStores, otherStores}
		data := mustMarshal(t, must(t, r.client(), "k"))
		r.advance(0, quorum.ChangeJoining)
		links := rollout{b.view(), r.old, r.new}
		links.inject(storetest.Always(storetest.Latency(10*time.Millisecond)), r.old.stores...)
		links.inject(onKey(storetest.VerbRelease, transferKey(t, data), refuseConnection), r.new.stores...)
		first, err := links.client().Resume(t.Context(), data)
		if err == nil {
			r.checkSpentWhileOpening(data, first)
		} else if !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("Resume = %v, want ErrNoQuorum", err)
		}
	})
}

func TestLeaseIsResumedWhileTheAddedStoresAreDownBeforeAChange(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		b.allowHandovers()
		r := rollout{b, threeStores, otherStores}
		sender, receiver := r.client(), r.client()
		b.down(3, 4, 5)
		mustResume(t, receiver, mustMarshal(t, must(t, sender, "k")))
	})
}

// The receiver releases the transfer lock in the old set only, because the change has been abandoned.
func TestLeaseIsResumedOnlyOnceIfAnAbandonedChangeIsRepeated(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		b.allowHandovers()
		r := rollout{b, threeStores, otherStores}
		r.advance(0, quorum.ChangeJoining)
		data := mustMarshal(t, must(t, r.client(), "k"))
		r.change(quorum.ChangeOld)
		first := mustResume(t, r.client(), data)
		r.advance(0, quorum.ChangeJoining)
		r.checkSpentWhileOpening(data, first)
	})
}

// The only store of the new set misses the release of the transfer lock before the change begins.
func TestLeaseIsResumedOnlyOnceIfTheRemainingStoreMissedARelease(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.allowHandovers()
		r := rollout{b, threeStores, layout{stores: []int{0}}}
		data := mustMarshal(t, must(t, r.client(), "k"))
		links := rollout{b.view(), r.old, r.new}
		links.inject(onKey(storetest.VerbRelease, transferKey(t, data), refuseConnection), 0)
		first := mustResume(t, links.client(), data)
		r.advance(0, quorum.ChangeJoining)
		r.checkSpentWhileOpening(data, first)
	})
}
