package recovery_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// These tests check how a reader's missing and added votes affect its moves and promotions.

// The lease learns of the change only when the old set is no longer served. Another reader has advanced the counters
// of the added stores, and of an old store that lacks the lease's vote. The other old stores rule out a writer.
func TestReaderMovesAlthoughAnOldStoreSuggestsATakeover(t *testing.T) {
	for name, c := range map[string]struct {
		old       testbed.Layout
		endsEarly bool
	}{
		"an inner store has never voted": {old: testbed.Layout{Stores: []int{0, 1, 2, 3, 4, 5}, Zones: true}},
		"a store ends its vote early":    {old: testbed.ThreeStores, endsEarly: true},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 9, func(t *testing.T, b *testbed.Bed) {
				r := testbed.Rollout{Bed: b, Old: c.old, New: testbed.Layout{Stores: []int{6, 7, 8}}}
				holder, other := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}, r.Client()
				lease := testbed.Must(t, holder.Client(), "k", quorum.NoRenew(), quorum.Shared())
				b.Settle()
				r.Advance(3*time.Second, quorum.ChangeJoined)
				if c.endsEarly {
					holder.EndVote(0)
				}
				testbed.AdvanceCounters(t, other)
				if err := testbed.Must(t, other, "k", quorum.Shared(), quorum.AskOrder(quorum.AllAtOnce)).Release(t.Context()); err != nil {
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
	withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
		holder := b.View()
		reader, _, spare := acquireYoung(holder, quorum.Shared())
		testbed.AdvanceCounters(t, b.LockerFor(testbed.ThreeStores))
		time.Sleep(time.Second)
		holder.Inject(storetest.Always(storetest.Latency(time.Millisecond)), 0, 1, 2)
		holder.Inject(testbed.OnVerb(storetest.VerbExtend, storetest.Do(func() { b.Memory[spare].Restart(false) })), spare)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		writer, err := reader.Promote(ctx)
		if n := holder.Calls(storetest.VerbExtend); err != nil || n > 9 {
			t.Fatalf("Promote = %v after %d extensions, want success after at most three rounds", err, n)
		}
		checkOutlastsItsTTL(t, writer, writer.Token())
	})
}

// Only the vote that the promotion's round adds completes the quorum without another reader.
func TestNewReaderIsPromotedAlthoughAReleaseHasMissedAStore(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
		earlier := b.View()
		first, voters, _ := acquireYoung(earlier, quorum.Shared())
		earlier.Inject(storetest.Always(testbed.RefuseConnection), voters[0])
		defer earlier.Heal(voters[0])
		_ = first.Release(t.Context()) // it misses one store
		reader, _, _ := acquireYoung(b.View(), quorum.Shared())
		if _, err := reader.Promote(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// Another reader's repair raises the counter of the emptied store, which must not look like a takeover.
func TestReaderSurvivesDataLossAfterAnotherReaderHasRepairedTheStore(t *testing.T) {
	for name, age := range map[string]time.Duration{"no spare vote": 0, "unproven spare vote": time.Second} {
		t.Run(name, func(t *testing.T) {
			withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
				reader, voters, _ := acquireYoung(b.View(), quorum.Shared())
				testbed.AdvanceCounters(t, b.LockerFor(testbed.ThreeStores))
				other := b.View()
				other.Inject(storetest.Always(storetest.Latency(time.Millisecond)), voters...) // so that it gets the spare store's token
				second := testbed.Must(t, other.LockerFor(testbed.ThreeStores), "k", quorum.Shared(), quorum.AskOrder(quorum.AllAtOnce))
				time.Sleep(age + 10*time.Millisecond)
				b.Memory[voters[0]].Restart(false)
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
	for name, fault := range map[string]storetest.Fault{"refuse": testbed.RefuseConnection, "hang": storetest.Hang()} {
		t.Run(name, func(t *testing.T) {
			withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
				holder := b.View()
				reader, voters, _ := acquireYoung(holder, quorum.Shared())
				holder.EndVote(voters[0])
				holdAndRelease(t, b.LockerFor(testbed.ThreeStores))
				holder.Inject(testbed.OnVerb(storetest.VerbReadStep, fault), voters[0])
				if err := reader.Extend(t.Context(), 15*time.Second); !errors.Is(err, quorum.ErrLost) {
					t.Errorf("Extend = %v, want ErrLost", err)
				}
			})
		})
	}
}
