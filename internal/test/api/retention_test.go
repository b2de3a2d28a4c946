package api_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/ticks"
	"github.com/quorumlock/quorum/storetest"
)

const oneYear = 365 * 24 * time.Hour

func saveValue(t *testing.T, l *quorum.Locker, key, text string) {
	t.Helper()
	if err := l.Do(t.Context(), key, func(ctx context.Context, lease *quorum.Lease) error { return lease.SetValue(ctx, text) }); err != nil {
		t.Fatal(err)
	}
}

// entry returns what a store keeps for the value of key.
func (b *bed) entry(store int, key string) string {
	b.t.Helper()
	stored, _, err := b.memory[store].SwapValue(b.t.Context(), b.request(key), "", "")
	if err != nil {
		b.t.Fatal(err)
	}
	return stored
}

// storeExpiring stores a value as release 959f074e does.
func (b *bed) storeExpiring(key, text string, retention time.Duration, stores ...int) {
	b.t.Helper()
	r := b.request(key)
	r.Keep = retention
	for _, i := range stores {
		if _, _, err := b.memory[i].SwapValue(b.t.Context(), r, "", fmt.Sprintf("1 1 1 %d %s", time.Now().Add(retention).Unix(), text)); err != nil {
			b.t.Fatal(err)
		}
	}
}

// runsTick reports whether Once runs a tick of "job".
func runsTick(t *testing.T, l *quorum.Locker, tick string, options ...quorum.Option) (ran bool) {
	t.Helper()
	if err := l.Once(t.Context(), "job", tick, func(context.Context, *quorum.Lease) error { ran = true; return nil }, options...); err != nil {
		t.Fatal(err)
	}
	return ran
}

func commitHash(i int) string { return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i))) }

// commitsInHistory is how many results of commitHash fill a history.
const commitsInHistory = 63

func TestValuesAndTicksDoNotExpire(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		b.shortLived(func(l *quorum.Locker) {
			saveValue(t, l, "export", "row 1200")
			runsTick(t, l, "v2.7")
		})
		for i := range 3 { // only copies remain
			b.restart(false, i)
			b.awaitSpare()
		}
		time.Sleep(50 * oneYear)
		l := b.locker()
		if got, err := l.Value(t.Context(), "export"); got != "row 1200" || err != nil {
			t.Errorf("Value = %q, %v", got, err)
		}
		if runsTick(t, l, "v2.7") {
			t.Error("the tick ran again")
		}
	})
}

func TestEmptyValueFreesItsEntry(t *testing.T) {
	for name, fault := range map[string]storetest.Fault{
		"a slow store":           storetest.Latency(20 * time.Millisecond),
		"a store without values": storetest.Fail(quorum.Undelivered(quorum.ErrUnsupported)),
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				b.inject(storetest.On(storetest.Verbs(storetest.VerbValue), fault), 2)
				b.shortLived(func(l *quorum.Locker) {
					saveValue(t, l, "deleted", "row 1200")
					saveValue(t, l, "deleted", "")
					if _, err := must(t, l, "only read").Value(t.Context()); err != nil {
						t.Fatal(err)
					}
				})
				time.Sleep(31 * 24 * time.Hour)
				for i := range 3 {
					if left := b.entry(i, "deleted") + b.entry(i, "only read"); left != "" {
						t.Errorf("store %d still has %q", i, left)
					}
				}
			})
		})
	}
}

func TestDeletedValueDoesNotReturnFromAStoreThatMissedTheDeletion(t *testing.T) {
	for name, stores := range map[string][]int{"successful write": {0, 1, 2}, "failed write": {2}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				b.storeExpiring("k", "row 1200", 100*oneYear, stores...)
				l, links := b.faultyValuesClient()
				links[2].down.Store(true)
				saveValue(t, l, "k", "")
				lease := must(t, l, "k")
				if _, err := lease.Value(t.Context()); err != nil || lease.Release(t.Context()) != nil {
					t.Fatal(err)
				}
				time.Sleep(oneYear)
				links[2].down.Store(false)
				links[0].down.Store(true)
				if got, err := l.Value(t.Context(), "k"); got != "" || err != nil {
					t.Errorf("Value = %q, %v", got, err)
				}

				links[0].down.Store(false)
				saveValue(t, l, "k", "")
				time.Sleep(oneYear)
				if left := b.entry(0, "k") + b.entry(1, "k") + b.entry(2, "k"); left != "" {
					t.Errorf("after a deletion that reached all stores, they still have %q", left)
				}
			})
		})
	}
}

func TestDeletionFencesOffAnEarlierHolder(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		stale := must(t, b.locker(), "k")
		lease, err := b.locker().Force(t.Context(), "k")
		if err != nil || lease.SetValue(t.Context(), "") != nil {
			t.Fatal(err)
		}
		if err := stale.SetValue(t.Context(), "late"); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("SetValue of the earlier holder = %v, want ErrLost", err)
		}
	})
}

func TestReadRemovesTheExpiryOfAnEarlierRelease(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.storeExpiring("export", "row 1200", 30*24*time.Hour, 0, 1)
		b.storeExpiring("job#once", "v2.7", 400*24*time.Hour, 0, 1, 2)
		for year := range 2 {
			b.shortLived(func(l *quorum.Locker) {
				if got, err := l.Value(t.Context(), "export"); got != "row 1200" || err != nil {
					t.Errorf("in round %d, Value = %q, %v", year, got, err)
				}
				if runsTick(t, l, "v2.7") {
					t.Errorf("in round %d, the tick ran again", year)
				}
			})
			time.Sleep(2 * oneYear)
			b.down(0)
		}
	})
}

func TestTickNamedAfterACommitRunsOnce(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		l := b.locker()
		for _, want := range []bool{true, false} {
			for i := range 2 * commitsInHistory {
				if ran := runsTick(t, l, commitHash(i)); ran != want {
					t.Fatalf("commit %d ran: %v, want %v", i, ran, want)
				}
			}
			time.Sleep(2 * oneYear)
		}
		if warnings := b.eventsOf(quorum.EventAdvice); len(warnings) > 0 {
			t.Errorf("warnings = %v", warnings)
		}

		fail := func(context.Context, *quorum.Lease) error { return errDown }
		if err := l.Once(t.Context(), "job", commitHash(0), fail, quorum.Again()); !errors.Is(err, errDown) {
			t.Errorf("with Again, Once = %v", err)
		}
		if !runsTick(t, l, commitHash(0)) || runsTick(t, l, commitHash(0)) {
			t.Error("after a failure with Again, the tick did not run exactly once")
		}
	})
}

func TestTickStaysInTheHistoryUntilItHasAReceipt(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		l := b.locker()
		for i := range commitsInHistory {
			runsTick(t, l, commitHash(i))
		}
		isReceipt := func(c storetest.Call) bool {
			return strings.HasPrefix(c.Request.Key, ticks.ReceiptName("job", commitHash(0)))
		}
		b.inject(storetest.On(isReceipt, storetest.Fail(errDown)), 0, 1, 2)
		err := l.Once(t.Context(), "job", commitHash(-1), func(context.Context, *quorum.Lease) error { return nil }, quorum.Wait(time.Second))
		if !errors.Is(err, quorum.ErrNotRun) || !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("Once = %v, want ErrNotRun and ErrNoQuorum", err)
		}
		healed(b)
		if !runsTick(t, l, commitHash(-1)) || runsTick(t, l, commitHash(0)) {
			t.Error("the new tick was skipped, or the evicted one ran again")
		}
	})
}

func TestOnceWarnsAboutUnorderedTicksThatAnEarlierReleaseEvicted(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, b *bed) {
		b.storeExpiring("job#once", "beef", oneYear, 0)
		b.storeExpiring(ticks.SummaryName("job")+"#once", "beef\nabba\nface", oneYear, 0)
		if !runsTick(t, b.locker(), "cafe") {
			t.Error("a tick that may be new did not run")
		}
		b.settle()
		if warnings := b.eventsOf(quorum.EventAdvice); len(warnings) != 1 || warnings[0].Key != "job" {
			t.Errorf("warnings = %v, want one for the job", warnings)
		}
	})
}
