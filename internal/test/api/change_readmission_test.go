package api_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// raiseMaxTTL returns a change of MaxTTL from five seconds to one minute.
func raiseMaxTTL(b *bed, stores ...int) rollout {
	return rollout{b, layout{stores: stores, maxTTL: 5 * time.Second}, layout{stores: stores, maxTTL: time.Minute}}
}

// without returns the rollout as seen by a client that cannot reach some stores.
func (r rollout) without(stores ...int) rollout {
	v := rollout{r.view(), r.old, r.new}
	v.down(stores...)
	return v
}

// useOnce sends one acquisition to all stores of a set from a short-lived client.
func (b *bed) useOnce(l layout) {
	locker := b.lockerFor(l)
	_, _ = locker.TryAcquire(b.t.Context(), "other", quorum.AskOrder(quorum.AllAtOnce))
	b.settle()
	_ = locker.Close(b.t.Context())
}

func TestChangeDoesNotAdmitAStoreWithTheOldQuarantine(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		r := raiseMaxTTL(b, 0, 1, 2)
		b.useOnce(r.old)
		r.advance(time.Second, quorum.ChangeOpened)
		holder := must(t, r.without(2).lockerFor(r.new), "k", quorum.TTL(time.Minute), quorum.NoRenew())
		b.settle()
		b.memory[0].Restart(false)
		b.useOnce(r.old)
		r.advance(0, quorum.ChangeDone)
		checkSingleHolder(t, holder, b.lockerFor(r.new), 45*time.Second)
	})
}

func TestJointClientDoesNotAdmitAStoreWithTheOldQuarantine(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		r := raiseMaxTTL(b, 0, 1, 2)
		b.useOnce(r.old)
		r.advance(time.Second, quorum.ChangeOpened)
		holder := must(t, r.without(2).lockerFor(r.new), "k", quorum.TTL(time.Minute), quorum.NoRenew())
		b.settle()
		b.memory[0].Restart(false)
		b.useOnce(r.old)
		joint, err := quorum.Between(b.lockerFor(r.old), b.lockerFor(r.new))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = joint.Close(t.Context()) }()
		checkSingleHolder(t, holder, joint, 45*time.Second)
	})
}

func TestUnreadableRetirementRecordDoesNotSkipTheSecondQuarantine(t *testing.T) {
	for name, unreadable := range map[string]bool{"readable": false, "unreadable": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 5, func(t *testing.T, b *bed) {
				r := raiseMaxTTL(b, 0, 1, 2, 3, 4)
				b.useOnce(r.old)
				r.without(4).change(quorum.ChangeDone)
				holder := must(t, r.without(3, 4).lockerFor(r.new), "k", quorum.TTL(time.Minute), quorum.NoRenew())
				b.settle()
				b.memory[0].Restart(false)
				r.without(4).useOnce(r.old)
				client := b.view()
				if unreadable {
					client.inject(onVerb(storetest.VerbValue, storetest.Fail(nil)), 1, 2, 3)
				}
				client.useOnce(r.new)
				checkSingleHolder(t, holder, b.lockerFor(r.new), 45*time.Second)
			})
		})
	}
}

func TestInterruptedReadmissionIsCompletedAfterTheNextChange(t *testing.T) {
	for name, interrupted := range map[string]bool{"completed": false, "interrupted": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 4, func(t *testing.T, b *bed) {
				first := rollout{b, layout{stores: threeStores.stores, maxTTL: 10 * time.Second}, threeStores}
				b.useOnce(first.old)
				first.without(2).change(quorum.ChangeDone)
				client := b.view()
				if interrupted {
					client.inject(onVerb(storetest.VerbRaise, storetest.Fail(nil)), 2)
				}
				client.useOnce(first.new)
				second := rollout{b, threeStores, layout{stores: threeStores.stores, maxTTL: 20 * time.Second}}
				second.without(2).change(quorum.ChangeDone)
				b.memory[0].Restart(false)
				if _, err := b.lockerFor(second.new).Acquire(t.Context(), "k", quorum.Wait(10*time.Minute)); err != nil {
					_, changeErr := second.attempt(quorum.ChangeDone, time.Minute)
					_, again := b.lockerFor(second.new).Acquire(t.Context(), "k", quorum.Wait(5*time.Minute))
					t.Errorf("all stores are healthy, but: %v\nrepeated change: %v\nafterwards: %v", err, changeErr, again)
				}
			})
		})
	}
}

func TestQuarantineThatAMismatchProlongsIsExplained(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.useOnce(threeStores)
		b.memory[2].Restart(false)
		b.useOnce(layout{stores: threeStores.stores, maxTTL: 20 * time.Second})
		time.Sleep(time.Minute)
		b.useOnce(threeStores)
		b.memory[0].Restart(false)
		l := b.lockerFor(threeStores)
		if _, err := l.Acquire(t.Context(), "k", quorum.Wait(2*time.Minute)); err == nil {
			t.Fatal("a store has left quarantine although another serves a different set")
		}
		explains := func(e quorum.Event) bool {
			return e.Err != nil && strings.Contains(e.Err.Error(), "erase the other store")
		}
		if !slices.ContainsFunc(b.allEvents(), explains) {
			t.Error("no event names the remedy")
		}
		b.memory[2].Restart(false)
		must(t, l, "k", quorum.Wait(2*time.Minute))
	})
}
