package api_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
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

// abandonWithoutFirstStore returns an abandoned change in which store 0 has stayed at ChangeJoined.
// Stores 1 and 2 serve the old set, and no store has lost data.
func abandonWithoutFirstStore(b *bed, newMaxTTL time.Duration) rollout {
	r := rollout{b, threeStores, layout{stores: threeStores.stores, maxTTL: newMaxTTL}}
	b.useOnce(r.old)
	r.advance(time.Second, quorum.ChangeJoined)
	r.without(0).change(quorum.ChangeOld)
	return r
}

var loweredAndRaised = map[string]time.Duration{"MaxTTL lowered": 10 * time.Second, "MaxTTL raised": time.Minute}

func TestRepeatedChangeCanEndAfterTwoInterruptedReadmissions(t *testing.T) {
	for name, maxTTL := range loweredAndRaised {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				r := abandonWithoutFirstStore(b, maxTTL)
				for _, operator := range []rollout{r.without(2), r.without()} {
					operator.inject(onVerb(storetest.VerbRaise, storetest.Fail(nil)), 1)
					_, _ = operator.attempt(quorum.ChangeJoining, 5*time.Second)
					b.inject(onVerb(storetest.VerbRaise, storetest.Fail(nil)), 2)
				}
				b.heal(0, 1, 2)
				client := r.client()
				_, lockErr := client.Acquire(t.Context(), "k", quorum.Wait(5*time.Minute))
				_, completeErr := r.attempt(quorum.ChangeDone, 10*time.Minute)
				if completeErr == nil {
					return
				}
				if _, err := r.attempt(quorum.ChangeOld, 10*time.Minute); err != nil {
					t.Errorf("all stores are healthy, but:\nacquire: %v\ncomplete: %v\nabandon: %v", lockErr, completeErr, err)
				}
			})
		})
	}
}

func TestEnteringJoiningKeepsTheLeasesOfTheOldSet(t *testing.T) {
	for name, maxTTL := range loweredAndRaised {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				r := abandonWithoutFirstStore(b, maxTTL)
				holder := must(t, r.without(0).lockerFor(r.old), "k")
				report, err := r.without(2).attempt(quorum.ChangeJoining, 5*time.Second)
				time.Sleep(30 * time.Second)
				if holder.Err() != nil {
					t.Errorf("Change to joining = %+v, %v\nlease: %v", report, err, holder.Err())
				}
			})
		})
	}
}

func TestRepeatedChangeQuarantinesAStoreWhoseDataLossHidesTheOpening(t *testing.T) {
	for name, outdated := range map[string]bool{"empty": false, "bound to the old set": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				r := raiseMaxTTL(b, 0, 1, 2)
				b.useOnce(r.old)
				r.advance(time.Second, quorum.ChangeJoined)
				r.without(2).change(quorum.ChangeOpened)
				holder := must(t, b.lockerFor(r.new), "k", quorum.TTL(time.Minute), quorum.NoRenew())
				b.settle()
				b.memory[0].Restart(false)
				if outdated {
					b.useOnce(r.old)
				}
				defer r.startChange(quorum.ChangeDone)()
				time.Sleep(time.Second)
				checkSingleHolder(t, holder, r.client(), 45*time.Second)
			})
		})
	}
}

func TestDelayedJoinDoesNotAdmitAStoreWithTheOldQuarantine(t *testing.T) {
	for name, duplicated := range map[string]bool{"single": false, "duplicated": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				r := raiseMaxTTL(b, 0, 1, 2)
				b.useOnce(r.old)
				operator := r.without()
				if duplicated {
					operator.inject(storetest.On(storetest.Nth(storetest.VerbServe, 1), storetest.Double(70*time.Second)), 0)
				}
				operator.advance(time.Second, quorum.ChangeOpened)
				holder := must(t, r.without(2).lockerFor(r.new), "k", quorum.TTL(time.Minute), quorum.NoRenew())
				b.settle()
				b.memory[0].Restart(false)
				b.useOnce(r.old)
				time.Sleep(15 * time.Second) // the duplicate arrives
				r.advance(0, quorum.ChangeDone)
				checkSingleHolder(t, holder, b.lockerFor(r.new), 30*time.Second)
			})
		})
	}
}

func TestInterruptedReadmissionIsCompletedAfterAnAbandon(t *testing.T) {
	for name, interrupted := range map[string]bool{"completed": false, "interrupted": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 4, func(t *testing.T, b *bed) {
				first := rollout{b, layout{stores: threeStores.stores, maxTTL: 10 * time.Second}, threeStores}
				b.useOnce(first.old)
				first.without(2).change(quorum.ChangeDone)
				second := rollout{b, threeStores, layout{stores: []int{0, 1, 2, 3}}}
				second.without(2).change(quorum.ChangeJoining)
				client := b.view()
				if interrupted {
					client.inject(onVerb(storetest.VerbRaise, storetest.Fail(nil)), 2)
				}
				joint, err := quorum.Between(client.lockerFor(second.old), client.lockerFor(second.new))
				if err != nil {
					t.Fatal(err)
				}
				_, _ = joint.TryAcquire(t.Context(), "other", quorum.AskOrder(quorum.AllAtOnce))
				b.settle()
				_ = joint.Close(t.Context())
				second.change(quorum.ChangeOld)
				for range 3 {
					b.useOnce(second.old)
					time.Sleep(time.Minute)
				}
				if _, err := second.attempt(quorum.ChangeDone, 5*time.Minute); err != nil {
					b.memory[0].Restart(false)
					_, lockErr := b.lockerFor(second.old).Acquire(t.Context(), "k", quorum.Wait(5*time.Minute))
					t.Errorf("all stores are healthy, but: %v\nafter one restart: %v", err, lockErr)
				}
			})
		})
	}
}

// partitionedStore updates its sets like a Redis Cluster: the first partition, from which the sets
// are read, changes last.
type partitionedStore struct {
	*memstore.Store
	rest      *memstore.Store
	interrupt atomic.Bool // the next Serve fails between the partitions
}

func (s *partitionedStore) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	if err := s.rest.Serve(ctx, r, from, to); err != nil {
		return err
	}
	if s.interrupt.Swap(false) {
		return errors.New("connection reset")
	}
	return s.Store.Serve(ctx, r, from, to)
}

func TestInterruptedReadmissionOfAPartitionedStoreIsCompleted(t *testing.T) {
	for name, interrupted := range map[string]bool{"completed": false, "interrupted": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 4, func(t *testing.T, b *bed) {
				cluster := &partitionedStore{Store: b.memory[2], rest: b.memory[3]}
				b.spoil[2] = storetest.Spoil(cluster)
				t.Cleanup(b.spoil[2].Close)
				r := rollout{b, layout{stores: threeStores.stores, maxTTL: 10 * time.Second}, threeStores}
				b.useOnce(r.old)
				if err := cluster.rest.Serve(t.Context(), b.request(""), nil, serves(t, b, 2)); err != nil {
					t.Fatal(err)
				}
				r.without(2).change(quorum.ChangeDone)
				cluster.interrupt.Store(interrupted)
				for range 5 {
					b.useOnce(r.new)
					time.Sleep(time.Minute)
				}
				_, _ = r.attempt(quorum.ChangeDone, 5*time.Minute)
				if _, err := r.without(0).lockerFor(r.new).Acquire(t.Context(), "k", quorum.Wait(5*time.Minute)); err != nil {
					t.Errorf("the store was never readmitted: %v", err)
				}
			})
		})
	}
}

// This history breaks assumption A12, but every store responds, and the new ones record that the old set is retired.
func TestAbandonIsRejectedIfTheNewSetRecordsThatTheOldOneIsRetired(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		b.useOnce(r.old)
		r.without(2).change(quorum.ChangeDone)
		b.memory[0].Restart(false)
		b.useOnce(r.old)
		time.Sleep(time.Minute)
		if _, err := b.lockerFor(r.old).Acquire(t.Context(), "k", quorum.Wait(time.Minute)); err == nil {
			t.Fatal("the old set grants locks before the abandon")
		}
		holder := must(t, b.lockerFor(r.new), "k")
		if _, err := r.attempt(quorum.ChangeOld, time.Minute); err == nil {
			t.Error("a completed change was abandoned")
		}
		checkSingleHolder(t, holder, b.lockerFor(r.old), 10*time.Second)
	})
}

func TestOpeningThatOnlyAnAddedStoreShowsRestartsTheQuarantine(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, b *bed) {
		r := rollout{b, layout{stores: []int{0, 1, 2}, maxTTL: 5 * time.Second}, layout{stores: []int{0, 3, 4}, maxTTL: time.Minute}}
		b.useOnce(r.old)
		r.advance(time.Second, quorum.ChangeJoined)
		r.without(2, 4).change(quorum.ChangeOpened)
		holder := must(t, r.without(4).lockerFor(r.new), "k", quorum.TTL(time.Minute), quorum.NoRenew())
		b.settle()
		b.memory[0].Restart(false)
		b.useOnce(r.old)
		_, _ = r.without(1).attempt(quorum.ChangeDone, 3*time.Second)
		joint, err := quorum.Between(b.lockerFor(r.old), b.lockerFor(r.new))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = joint.Close(t.Context()) }()
		checkSingleHolder(t, holder, joint, 45*time.Second)
	})
}
