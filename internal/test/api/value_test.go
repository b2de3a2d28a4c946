package api_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// valueSet returns three volatile stores and a function that creates a Locker for them.
func valueSet(t *testing.T) ([]*memstore.Store, func() *quorum.Locker) {
	t.Helper()
	var stores []*memstore.Store
	var members []quorum.Store
	for _, name := range []string{"a", "b", "c"} {
		s := memstore.New(name, memstore.Forgetful(), memstore.WithClock(clock.Go()))
		stores, members = append(stores, s), append(members, s)
	}
	return stores, func() *quorum.Locker {
		set, err := quorum.Combine(quorum.Consensus(), members...)
		if err != nil {
			t.Fatal(err)
		}
		locks, err := quorum.New(set, quorum.WithClock(clock.Go()))
		if err != nil {
			t.Fatal(err)
		}
		return locks
	}
}

func TestValueOutlivesTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, locker := valueSet(t)
		locks, ctx := locker(), t.Context()
		defer locks.Close(ctx)
		for i := range 3 {
			lease, err := locks.Acquire(ctx, "report")
			if err != nil {
				t.Fatal(err)
			}
			want := ""
			if i > 0 {
				want = fmt.Sprint("page ", i)
			}
			if got, err := lease.Value(ctx); err != nil || got != want {
				t.Errorf("holder %d read %q, %v, want %q", i, got, err, want)
			}
			if err := lease.SetValue(ctx, fmt.Sprint("page ", i+1)); err != nil {
				t.Fatal(err)
			}
			for _, wrong := range []string{"\xff", strings.Repeat("x", quorum.MaxValue+1)} {
				if err := lease.SetValue(ctx, wrong); !errors.Is(err, quorum.ErrInvalidOption) {
					t.Errorf("SetValue(%.9q) = %v", wrong, err)
				}
			}
			if err := lease.Release(ctx); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := locks.Value(ctx, "report"); err != nil || got != "page 3" {
			t.Errorf("read %q, %v", got, err)
		}
		if got, err := locks.Value(ctx, "other"); err != nil || got != "" {
			t.Errorf("read %q, %v", got, err)
		}
	})
}

func TestValueOfAnOvertakenHolderIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, locker := valueSet(t)
		ctx := t.Context()
		first, second := locker(), locker()
		defer first.Close(ctx)
		defer second.Close(ctx)
		old, err := first.Acquire(ctx, "report")
		if err != nil {
			t.Fatal(err)
		}
		lease, err := second.Force(ctx, "report")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := lease.Value(ctx); err != nil {
			t.Fatal(err)
		}
		if err := old.SetValue(ctx, "late"); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("an overtaken holder wrote: %v", err)
		}
		if got, err := lease.Value(ctx); err != nil || got != "" {
			t.Errorf("the holder read %q, %v", got, err)
		}
	})
}

// A store that accepts calls but never responds must not block callers indefinitely, even if it
// hangs only while its values are being restored.
func TestValueCallsTimeOutOnHangingStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		l := b.locker()
		if err := l.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i := range b.spoil {
			b.spoil[i].Set(storetest.On(storetest.Nth(storetest.VerbValue, 5, 6, 7, 8, 9, 10, 11, 12), storetest.Hang()))
		}
		for range 5 {
			_, _ = l.Value(context.Background(), "k")
		}
		time.Sleep(time.Minute)
		for i, sp := range b.spoil {
			for _, c := range sp.Log(storetest.Verbs(storetest.VerbValue)) {
				if !c.Done {
					t.Errorf("store %d: %v", i, c)
				}
			}
		}
	})
}

// TestValuesSurviveARollingRestart empties one store after another.
func TestValuesSurviveARollingRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, locker := valueSet(t)
		locks, ctx := locker(), t.Context()
		defer locks.Close(ctx)
		lease, err := locks.Acquire(ctx, "report")
		if err != nil {
			t.Fatal(err)
		}
		if err := lease.SetValue(ctx, "page 7"); err != nil {
			t.Fatal(err)
		}
		if err := lease.Release(ctx); err != nil {
			t.Fatal(err)
		}
		for _, s := range stores {
			s.Restart(false)
			for range 3 { // an active Locker recovers its stores
				time.Sleep(time.Minute)
				if err := locks.Do(ctx, "other", func(context.Context, *quorum.Lease) error { return nil }); err != nil {
					t.Fatal(err)
				}
			}
		}
		if got, err := locks.Value(ctx, "report"); err != nil || got != "page 7" {
			t.Errorf("read %q, %v", got, err)
		}
	})
}

func TestValuesMoveWithTheStores(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		s := newMigration(t, b, []int{0, 1, 2}, []int{3, 4, 5})
		lease := must(t, s.old, "k")
		if err := lease.SetValue(t.Context(), "page 7"); err != nil {
			t.Fatal(err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.changeTo(t, quorum.ChangeDone)
		if got, err := s.new.Value(t.Context(), "k"); err != nil || got != "page 7" {
			t.Errorf("the new set has %q, %v", got, err)
		}
	})
}

// runJobs calls Once for the same tick of n jobs and returns how many of them ran.
func runJobs(t *testing.T, l *quorum.Locker, n int) (ran int) {
	t.Helper()
	for i := range n {
		err := l.Once(t.Context(), fmt.Sprint("job-", i), "tick", func(context.Context, *quorum.Lease) error {
			ran++
			return nil
		}, quorum.Wait(0))
		if err != nil {
			t.Fatal(err)
		}
	}
	return ran
}

// shortLived calls f with a Locker that is closed immediately afterwards, like that of a CLI process.
func (b *bed) shortLived(f func(*quorum.Locker)) {
	l := b.locker()
	f(l)
	_ = l.Close(b.t.Context())
}

func (b *bed) runJobs(n int) (ran int) {
	b.t.Helper()
	b.shortLived(func(l *quorum.Locker) { ran = runJobs(b.t, l, n) })
	return ran
}

func (b *bed) status() (status *quorum.Status) {
	b.shortLived(func(l *quorum.Locker) {
		var err error
		if status, err = l.Inspect(b.t.Context(), "health"); err != nil {
			b.t.Fatal(err)
		}
	})
	return status
}

// awaitSpare polls like the documented restart loop.
func (b *bed) awaitSpare() {
	b.t.Helper()
	for range 30 {
		if b.status().Spare > 0 {
			return
		}
		time.Sleep(10 * time.Second)
	}
	b.t.Fatalf("the stores did not recover: %+v", b.status())
}

func (b *bed) valuesComplete(i int) bool {
	_, complete, err := b.memory[i].SwapValue(b.t.Context(), b.request("any"), "", "")
	return complete && err == nil
}

func (b *bed) lossReported() bool {
	for _, e := range b.eventsOf(quorum.EventAdvice) {
		if strings.Contains(e.Err.Error(), "may run again") {
			return true
		}
	}
	return false
}

var failValues = storetest.On(storetest.Verbs(storetest.VerbValue), storetest.Fail(nil))

func TestCompletedJobsSurviveTheDocumentedRollingRestart(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		b.runJobs(20)
		for _, m := range b.memory {
			m.Restart(false)
			b.awaitSpare()
		}
		b.down(1)
		if ran := b.runJobs(21); ran != 1 || b.lossReported() {
			t.Errorf("%d jobs ran, want only the new one; loss reported: %v", ran, b.lossReported())
		}
	})
}

//suite:test heavy
func TestShortLivedClientsResumeValueRecovery(t *testing.T) {
	const jobs = 900
	for name, use := range map[string]func(*testing.T, *quorum.Locker){
		"status":        func(t *testing.T, l *quorum.Locker) { _, _ = l.Inspect(t.Context(), "k") },
		"plain lock":    func(t *testing.T, l *quorum.Locker) { must(t, l, "k") },
		"completed job": func(t *testing.T, l *quorum.Locker) { runJobs(t, l, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			inLossyBubble(t, 3, func(t *testing.T, b *bed) {
				b.runJobs(jobs)
				b.memory[0].Restart(false)
				for _, s := range b.spoil {
					s.Set(storetest.Always(storetest.Latency(80 * time.Millisecond)))
				}
				clients := 0
				for ; !b.valuesComplete(0); clients++ {
					if clients == 10 {
						t.Fatal("recovery makes no progress")
					}
					b.shortLived(func(l *quorum.Locker) { use(t, l) })
					time.Sleep(2 * time.Minute)
				}
				if clients < 3 { // the first one only starts the quarantine
					t.Errorf("recovery took %d clients, so it was never interrupted", clients)
				}
				for i := range jobs {
					if text, _, _ := b.memory[0].SwapValue(t.Context(), b.request(fmt.Sprint("job-", i, "#once")), "", ""); text == "" {
						t.Fatalf("job %d was not restored", i)
					}
				}
			})
		})
	}
}

func TestStoreWithIncompleteValuesAddsNoFailureTolerance(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		b.runJobs(1)
		b.memory[0].Restart(false)
		b.spoil[0].Set(failValues)
		b.status()
		time.Sleep(2 * time.Minute)
		if spare := b.status().Spare; spare != 0 {
			t.Errorf("Spare = %d, want 0", spare)
		}
		b.down(1)
		b.spoil[0].Set()
		if spare := b.status().Spare; spare != -1 {
			t.Errorf("Spare = %d while Once is blocked, want -1", spare)
		}
		b.shortLived(func(l *quorum.Locker) { must(t, l, "plain", quorum.Wait(0)) })

		b.memory[1].Restart(false) // an empty server replaces the dead one
		b.heal(1)
		if ran := b.runJobs(2); ran == 0 || !b.lossReported() {
			t.Errorf("%d jobs ran; loss reported: %v", ran, b.lossReported())
		}
	})
}

func TestLossOfValuesIsReported(t *testing.T) {
	for _, test := range []struct {
		name     string
		stores   int
		strategy quorum.Strategy
		wiped    []int
		want     bool
	}{
		{"minority", 3, quorum.Consensus(), []int{0}, false},
		{"majority", 3, quorum.Consensus(), []int{0, 1}, true},
		{"all", 3, quorum.Consensus(), []int{0, 1, 2}, true},
		{"only store", 1, quorum.Consensus(), []int{0}, true},
		{"all but one of a unanimous set", 3, quorum.Unanimous(), []int{0, 1}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBed(t, test.stores, test.strategy, memstore.Forgetful())
				b.runJobs(1)
				b.restart(false, test.wiped...)
				b.shortLived(func(l *quorum.Locker) { _ = l.Check(t.Context()) }) // starts the quarantines
				time.Sleep(2 * time.Minute)
				if ran := b.runJobs(1); b.lossReported() != test.want || ran > 0 && !test.want {
					t.Errorf("loss reported: %v, want %v; %d jobs ran again", b.lossReported(), test.want, ran)
				}
				if at := b.status().ValuesLostAt; at.IsZero() == test.want {
					t.Errorf("another client sees ValuesLostAt = %v; want a loss: %v", at, test.want)
				}
			})
		})
	}
}

func TestFailedCopyKeepsTheNewSetClosed(t *testing.T) {
	for name, failing := range map[string][]int{"old stores": {0, 1}, "new stores": {3, 4}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 6, func(t *testing.T, b *bed) {
				s := newMigration(t, b, []int{0, 1, 2}, []int{3, 4, 5})
				runJobs(t, s.old, 5)
				for _, i := range failing {
					b.spoil[i].Set(failValues)
				}
				report, err := quorum.Change(t.Context(), s.old, s.new, quorum.ChangeDone)
				if !errors.Is(err, quorum.ErrNoQuorum) || report.Stage != quorum.ChangeJoined {
					t.Fatalf("Change reached %v with error %v", report.Stage, err)
				}
				if _, err := s.new.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrMismatch) {
					t.Errorf("a client of the new set got %v, want ErrMismatch", err)
				}
				b.spoil[failing[0]].Set() // a quorum is enough
				s.changeTo(t, quorum.ChangeDone)
				if ran := runJobs(t, s.new, 5); ran > 0 || b.lossReported() {
					t.Errorf("%d jobs ran again; loss reported: %v", ran, b.lossReported())
				}
			})
		})
	}
}

func TestJobsDoNotRunAgainDuringAChange(t *testing.T) {
	for name, to := range map[string][]int{"all replaced": {3, 4, 5}, "one replaced": {1, 2, 3}, "two added": {0, 1, 2, 3, 4}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 6, func(t *testing.T, b *bed) {
				clients := newMigration(t, b, []int{0, 1, 2}, to)
				runJobs(t, clients.old, 3)
				distant := &bed{t: t}
				for _, m := range b.memory {
					link := storetest.Spoil(m, storetest.Always(storetest.Latency(100*time.Millisecond)))
					t.Cleanup(link.Close)
					distant.spoil = append(distant.spoil, link)
				}
				operator := newMigration(t, distant, []int{0, 1, 2}, to)
				done := make(chan error, 1)
				go func() {
					_, err := quorum.Change(t.Context(), operator.old, operator.new, quorum.ChangeOpened)
					done <- err
				}()
				ran := 0
				for time.Sleep(time.Minute + time.Millisecond); len(done) == 0; time.Sleep(50 * time.Millisecond) {
					l, err := quorum.DuringChange(t.Context(), clients.old, clients.new)
					if err != nil {
						t.Fatal(err)
					}
					t.Cleanup(func() { _ = l.Close(context.Background()) })
					ran += runJobs(t, l, 3)
				}
				if err := <-done; err != nil || ran > 0 || b.lossReported() || distant.lossReported() {
					t.Errorf("Change: %v; %d jobs ran again; advice: %v", err, ran, b.eventsOf(quorum.EventAdvice))
				}
			})
		})
	}
}

func TestValuesRemainAvailableWhileAChangeRaisesTheStores(t *testing.T) {
	inBubble(t, 4, func(t *testing.T, b *bed) {
		// With one store down, the joint set needs all others. The operator's links are slow.
		b.spoil[2].Set(storetest.Always(storetest.Fail(nil)))
		m := newMigration(t, b, []int{0, 1, 2}, []int{0, 1, 3})
		slow := &bed{t: t}
		for i, s := range b.spoil {
			slow.spoil = append(slow.spoil, storetest.Spoil(s, storetest.Always(storetest.Latency(time.Duration(i+1)*100*time.Millisecond))))
		}
		operator := newMigration(t, slow, []int{0, 1, 2}, []int{0, 1, 3})
		_, _ = quorum.Change(t.Context(), operator.old, operator.new, quorum.ChangeJoined)
		lease := must(t, m.between, "k")
		opened := make(chan quorum.ChangeStage, 1)
		go func() { // exits when the stage is reached
			report, _ := quorum.Change(t.Context(), operator.old, operator.new, quorum.ChangeOpened)
			opened <- report.Stage
		}()
		for ; len(opened) == 0; time.Sleep(50 * time.Millisecond) {
			if err := lease.SetValue(t.Context(), "v"); err != nil {
				t.Error(err)
			}
		}
		if stage := <-opened; stage != quorum.ChangeOpened {
			t.Errorf("the change stopped at %v", stage)
		}
	})
}

// faultyValues is a store whose value requests can be made to fail.
type faultyValues struct {
	*memstore.Store
	down, readOnly atomic.Bool
}

func (s *faultyValues) SwapValue(ctx context.Context, r quorum.Request, old, put string) (string, bool, error) {
	if s.down.Load() || s.readOnly.Load() && old != put {
		time.Sleep(time.Millisecond) // the other stores respond first
		return "", false, errors.New("unavailable")
	}
	return s.Store.SwapValue(ctx, r, old, put)
}

func TestFailedWriteDoesNotReplaceALaterValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory, _ := valueSet(t)
		a, b, c := &faultyValues{Store: memory[0]}, &faultyValues{Store: memory[1]}, &faultyValues{Store: memory[2]}
		ctx := t.Context()
		locks, err := quorum.New(mustCombine(t, quorum.Consensus(), a, b, c), quorum.WithClock(clock.Go()))
		if err != nil {
			t.Fatal(err)
		}
		defer locks.Close(ctx)
		lease := must(t, locks, "import")

		b.readOnly.Store(true)
		c.down.Store(true)
		for _, text := range []string{"row 1", "row 2"} {
			if err := lease.SetValue(ctx, text); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Fatalf("SetValue on one store = %v, want ErrNoQuorum", err)
			}
		}
		a.down.Store(true)
		b.readOnly.Store(false)
		c.down.Store(false)
		if err := lease.SetValue(ctx, "row 3"); err != nil {
			t.Fatal(err)
		}
		a.down.Store(false)
		c.down.Store(true)
		if got, err := locks.Value(ctx, "import"); got != "row 3" || err != nil {
			t.Errorf("Value = %q, %v, want the last successful write", got, err)
		}
	})
}

// sharedValues is a faultyValues whose leases can be transferred.
type sharedValues struct{ *faultyValues }

func (s sharedValues) Limits() quorum.Limits {
	limits := s.faultyValues.Limits()
	limits.Reach = quorum.ReachCluster
	return limits
}

func TestFailedWriteDoesNotReplaceAValueWrittenAfterResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory, _ := valueSet(t)
		a, b, c := &faultyValues{Store: memory[0]}, &faultyValues{Store: memory[1]}, &faultyValues{Store: memory[2]}
		ctx, set := t.Context(), mustCombine(t, quorum.Consensus(), sharedValues{a}, sharedValues{b}, sharedValues{c})
		first, second := (&bed{t: t}).lockerOf(set), (&bed{t: t}).lockerOf(set)
		lease := must(t, first, "import")
		b.readOnly.Store(true)
		c.down.Store(true)
		for _, text := range []string{"row 1", "row 2"} {
			if err := lease.SetValue(ctx, text); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Fatalf("SetValue on one store = %v, want ErrNoQuorum", err)
			}
		}
		data, err := lease.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		if lease, err = second.Resume(ctx, data); err != nil {
			t.Fatal(err)
		}
		a.down.Store(true)
		b.readOnly.Store(false)
		c.down.Store(false)
		if err := lease.SetValue(ctx, "row 3"); err != nil {
			t.Fatal(err)
		}
		_ = lease.Release(ctx)
		a.down.Store(false)
		c.down.Store(true)
		if got, err := must(t, first, "import").Value(ctx); got != "row 3" || err != nil {
			t.Errorf("the next holder read %q, %v, want the last successful write", got, err)
		}
		time.Sleep(time.Second) // lets the failing requests end
	})
}

// A holder that reads a value writes it back under a newer version. These tests cover the ways in
// which a failed read could thereby replace a successful write.

// faultyValuesClient returns a Locker for three stores, with faults that affect only that Locker.
func (b *bed) faultyValuesClient() (*quorum.Locker, [3]*faultyValues) {
	links := [3]*faultyValues{{Store: b.memory[0]}, {Store: b.memory[1]}, {Store: b.memory[2]}}
	return b.lockerOf(mustCombine(b.t, quorum.Consensus(), links[0], links[1], links[2])), links
}

func TestFailedReadDoesNotReplaceAConcurrentWriteOfTheSameLease(t *testing.T) {
	for range 30 { // a random number orders versions that are otherwise equal
		inBubble(t, 3, func(t *testing.T, b *bed) {
			defer b.settle()
			l, links := b.faultyValuesClient()
			lease := must(t, l, "k")
			if err := lease.SetValue(t.Context(), "old"); err != nil {
				t.Fatal(err)
			}
			b.settle()

			links[1].readOnly.Store(true)
			links[2].down.Store(true)
			var read sync.WaitGroup
			read.Go(func() { _, _ = lease.Value(t.Context()) })
			synctest.Wait()
			links[0].down.Store(true)
			links[1].readOnly.Store(false)
			links[2].down.Store(false)
			err := lease.SetValue(t.Context(), "new")
			read.Wait()
			if err := errors.Join(err, lease.Release(t.Context())); err != nil {
				t.Fatal(err)
			}

			b.down(2)
			if got, err := must(t, b.locker(), "k").Value(t.Context()); got != "new" || err != nil {
				t.Errorf("the next holder read %q, %v, want the last successful write", got, err)
			}
		})
	}
}

func TestFailedReadOfALaterHolderDoesNotReplaceASuccessfulWrite(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		defer b.settle()
		slow := b.view()
		first := must(t, slow.lockerOf(mustCombine(t, quorum.Consensus(), slow.members()...)), "k", quorum.NoRenew())
		if err := first.SetValue(t.Context(), "old"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(first.Remaining() - 100*time.Millisecond)
		slow.inject(onVerb(storetest.VerbValue, storetest.Latency(900*time.Millisecond)), 0, 1)
		slow.down(2)
		written := make(chan error)
		go func() { written <- first.SetValue(t.Context(), "new") }()

		l, links := b.faultyValuesClient()
		links[0].readOnly.Store(true)
		links[1].readOnly.Store(true)
		second := must(t, l, "k")
		if _, err := second.Value(t.Context()); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("Value = %v, want ErrNoQuorum", err)
		}
		_ = second.Release(t.Context())
		if err := <-written; errors.Is(err, quorum.ErrLost) {
			return // the write was not reported as successful
		} else if err != nil {
			t.Fatal(err)
		}

		b.down(0)
		if got, err := must(t, b.locker(), "k").Value(t.Context()); got != "new" || err != nil {
			t.Errorf("the next holder read %q, %v, want the last successful write", got, err)
		}
	})
}

func TestSetValueCannotReplaceTheHistoryOfAJob(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		if err := must(t, b.locker(), "job#once").SetValue(t.Context(), "text"); !errors.Is(err, quorum.ErrInvalidKey) {
			t.Errorf("SetValue = %v, want ErrInvalidKey", err)
		}
	})
}
