package api_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// These tests check how a reader's missing and added votes affect its moves and promotions.

// The lease learns of the change only when the old set is no longer served. Another reader has advanced the counters
// of the added stores, and of an old store that lacks the lease's vote. The other old stores rule out a writer.
func TestReaderMovesAlthoughAnOldStoreSuggestsATakeover(t *testing.T) {
	for name, c := range map[string]struct {
		old       layout
		endsEarly bool
	}{
		"an inner store has never voted": {old: layout{stores: []int{0, 1, 2, 3, 4, 5}, zones: true}},
		"a store ends its vote early":    {old: threeStores, endsEarly: true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 9, func(t *testing.T, b *bed) {
				r := rollout{b, c.old, layout{stores: []int{6, 7, 8}}}
				holder, other := rollout{b.view(), r.old, r.new}, r.client()
				lease := must(t, holder.client(), "k", quorum.NoRenew(), quorum.Shared())
				b.settle()
				r.advance(3*time.Second, quorum.ChangeJoined)
				if c.endsEarly {
					holder.endVote(0)
				}
				advanceCounters(t, other)
				if err := must(t, other, "k", quorum.Shared(), quorum.AskOrder(quorum.AllAtOnce)).Release(t.Context()); err != nil {
					t.Fatal(err)
				}
				_ = lease.Extend(t.Context(), 15*time.Second) // the added stores may respond before the old quorum
				if err := lease.Extend(t.Context(), 15*time.Second); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestPromotionSucceedsAlthoughAStoreLosesItsVoteInEveryRound(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		holder := b.view()
		reader, _, spare := holder.acquireYoung(quorum.Shared())
		advanceCounters(t, b.lockerFor(threeStores))
		time.Sleep(time.Second)
		holder.inject(storetest.Always(storetest.Latency(time.Millisecond)), 0, 1, 2)
		holder.inject(onVerb(storetest.VerbExtend, storetest.Do(func() { b.memory[spare].Restart(false) })), spare)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		writer, err := reader.Promote(ctx)
		if n := holder.calls(storetest.VerbExtend); err != nil || n > 9 {
			t.Fatalf("Promote = %v after %d extensions, want success after at most three rounds", err, n)
		}
		checkOutlastsItsTTL(t, writer, writer.Token())
	})
}

// Only the vote that the promotion's round adds completes the quorum without another reader.
func TestNewReaderIsPromotedAlthoughAReleaseHasMissedAStore(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		earlier := b.view()
		first, voters, _ := earlier.acquireYoung(quorum.Shared())
		earlier.inject(storetest.Always(refuseConnection), voters[0])
		defer earlier.heal(voters[0])
		_ = first.Release(t.Context()) // it misses one store
		reader, _, _ := b.view().acquireYoung(quorum.Shared())
		if _, err := reader.Promote(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// Another reader's repair raises the counter of the emptied store, which must not look like a takeover.
func TestReaderSurvivesDataLossAfterAnotherReaderHasRepairedTheStore(t *testing.T) {
	for name, age := range map[string]time.Duration{"no spare vote": 0, "unproven spare vote": time.Second} {
		t.Run(name, func(t *testing.T) {
			withForgetfulStores(t, func(t *testing.T, b *bed) {
				reader, voters, _ := b.view().acquireYoung(quorum.Shared())
				advanceCounters(t, b.lockerFor(threeStores))
				other := b.view()
				other.inject(storetest.Always(storetest.Latency(time.Millisecond)), voters...) // so that it gets the spare store's token
				second := must(t, other.lockerFor(threeStores), "k", quorum.Shared(), quorum.AskOrder(quorum.AllAtOnce))
				time.Sleep(age + 10*time.Millisecond)
				b.memory[voters[0]].Restart(false)
				for _, lease := range []*quorum.Lease{second, reader} {
					if err := lease.Extend(t.Context(), 15*time.Second); err != nil {
						t.Fatal(err)
					}
					time.Sleep(10 * time.Millisecond) // the repair follows the round
				}
				checkOutlastsItsTTL(t, reader, reader.Token())
			})
		})
	}
}

// Only a quarantine excuses the counter of a store whose vote has vanished; a missing response does not.
func TestReaderEndsAfterAWriterIfItCannotCheckForAQuarantine(t *testing.T) {
	for name, fault := range map[string]storetest.Fault{"refuse": refuseConnection, "hang": storetest.Hang()} {
		t.Run(name, func(t *testing.T) {
			withForgetfulStores(t, func(t *testing.T, b *bed) {
				holder := b.view()
				reader, voters, _ := holder.acquireYoung(quorum.Shared())
				holder.endVote(voters[0])
				holdAndRelease(t, b.lockerFor(threeStores))
				holder.inject(onVerb(storetest.VerbReadStep, fault), voters[0])
				if err := reader.Extend(t.Context(), 15*time.Second); !errors.Is(err, quorum.ErrLost) {
					t.Errorf("Extend = %v, want ErrLost", err)
				}
			})
		})
	}
}
