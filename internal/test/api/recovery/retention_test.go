package recovery_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/ticks"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

const oneYear = 365 * 24 * time.Hour

func TestValuesAndTicksDoNotExpire(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.ShortLived(func(l *quorum.Locker) {
			testbed.SaveValue(t, l, "export", "row 1200")
			testbed.RunsTick(t, l, "v2.7")
		})
		for i := range 3 { // only copies remain
			b.Restart(false, i)
			b.AwaitSpare()
		}
		time.Sleep(50 * oneYear)
		l := b.Locker()
		if got, err := l.Value(t.Context(), "export"); got != "row 1200" || err != nil {
			t.Errorf("Value = %q, %v", got, err)
		}
		if testbed.RunsTick(t, l, "v2.7") {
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
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				b.Inject(storetest.On(storetest.Verbs(storetest.VerbValue), fault), 2)
				b.ShortLived(func(l *quorum.Locker) {
					testbed.SaveValue(t, l, "deleted", "row 1200")
					testbed.SaveValue(t, l, "deleted", "")
					if _, err := testbed.Must(t, l, "only read").Value(t.Context()); err != nil {
						t.Fatal(err)
					}
				})
				time.Sleep(31 * 24 * time.Hour)
				for i := range 3 {
					if left := b.Entry(i, "deleted") + b.Entry(i, "only read"); left != "" {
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
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				b.StoreExpiring("k", "row 1200", 100*oneYear, stores...)
				l, links := b.FaultyValuesClient()
				links[2].Down.Store(true)
				testbed.SaveValue(t, l, "k", "")
				lease := testbed.Must(t, l, "k")
				if _, err := lease.Value(t.Context()); err != nil || lease.Release(t.Context()) != nil {
					t.Fatal(err)
				}
				time.Sleep(oneYear)
				links[2].Down.Store(false)
				links[0].Down.Store(true)
				if got, err := l.Value(t.Context(), "k"); got != "" || err != nil {
					t.Errorf("Value = %q, %v", got, err)
				}

				links[0].Down.Store(false)
				testbed.SaveValue(t, l, "k", "")
				time.Sleep(oneYear)
				if left := b.Entry(0, "k") + b.Entry(1, "k") + b.Entry(2, "k"); left != "" {
					t.Errorf("after a deletion that reached all stores, they still have %q", left)
				}
			})
		})
	}
}

func TestDeletionFencesOffAnEarlierHolder(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		stale := testbed.Must(t, b.Locker(), "k")
		lease, err := b.Locker().Force(t.Context(), "k")
		if err != nil || lease.SetValue(t.Context(), "") != nil {
			t.Fatal(err)
		}
		if err := stale.SetValue(t.Context(), "late"); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("SetValue of the earlier holder = %v, want ErrLost", err)
		}
	})
}

func TestReadRemovesTheExpiryOfAnEarlierRelease(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.StoreExpiring("export", "row 1200", 30*24*time.Hour, 0, 1)
		b.StoreExpiring("job#once", "v2.7", 400*24*time.Hour, 0, 1, 2)
		for year := range 2 {
			b.ShortLived(func(l *quorum.Locker) {
				if got, err := l.Value(t.Context(), "export"); got != "row 1200" || err != nil {
					t.Errorf("in round %d, Value = %q, %v", year, got, err)
				}
				if testbed.RunsTick(t, l, "v2.7") {
					t.Errorf("in round %d, the tick ran again", year)
				}
			})
			time.Sleep(2 * oneYear)
			b.Down(0)
		}
	})
}

func TestTickNamedAfterACommitRunsOnce(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		for _, want := range []bool{true, false} {
			for i := range 2 * testbed.CommitsInHistory {
				if ran := testbed.RunsTick(t, l, testbed.CommitHash(i)); ran != want {
					t.Fatalf("commit %d ran: %v, want %v", i, ran, want)
				}
			}
			time.Sleep(2 * oneYear)
		}
		if warnings := b.EventsOf(quorum.EventAdvice); len(warnings) > 0 {
			t.Errorf("warnings = %v", warnings)
		}

		fail := func(context.Context, *quorum.Lease) error { return testbed.ErrDown }
		if err := l.Once(t.Context(), "job", testbed.CommitHash(0), fail, quorum.Again()); !errors.Is(err, testbed.ErrDown) {
			t.Errorf("with Again, Once = %v", err)
		}
		if !testbed.RunsTick(t, l, testbed.CommitHash(0)) || testbed.RunsTick(t, l, testbed.CommitHash(0)) {
			t.Error("after a failure with Again, the tick did not run exactly once")
		}
	})
}

func TestTickStaysInTheHistoryUntilItHasAReceipt(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		for i := range testbed.CommitsInHistory {
			testbed.RunsTick(t, l, testbed.CommitHash(i))
		}
		isReceipt := func(c storetest.Call) bool {
			return strings.HasPrefix(c.Request.Key, ticks.ReceiptName("job", testbed.CommitHash(0)))
		}
		b.Inject(storetest.On(isReceipt, storetest.Fail(testbed.ErrDown)), 0, 1, 2)
		err := l.Once(t.Context(), "job", testbed.CommitHash(-1), func(context.Context, *quorum.Lease) error { return nil }, quorum.Wait(time.Second))
		if !errors.Is(err, quorum.ErrNotRun) || !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("Once = %v, want ErrNotRun and ErrNoQuorum", err)
		}
		testbed.Healed(b)
		if !testbed.RunsTick(t, l, testbed.CommitHash(-1)) || testbed.RunsTick(t, l, testbed.CommitHash(0)) {
			t.Error("the new tick was skipped, or the evicted one ran again")
		}
	})
}

func TestOnceWarnsAboutUnorderedTicksThatAnEarlierReleaseEvicted(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		b.StoreExpiring("job#once", "beef", oneYear, 0)
		b.StoreExpiring(ticks.SummaryName("job")+"#once", "beef\nabba\nface", oneYear, 0)
		if !testbed.RunsTick(t, b.Locker(), "cafe") {
			t.Error("a tick that may be new did not run")
		}
		b.Settle()
		if warnings := b.EventsOf(quorum.EventAdvice); len(warnings) != 1 || warnings[0].Key != "job" {
			t.Errorf("warnings = %v, want one for the job", warnings)
		}
	})
}
