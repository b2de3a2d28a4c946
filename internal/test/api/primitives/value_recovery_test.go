package primitives_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// restartBetweenJobs restarts stores one at a time, more than MaxTTL apart. Only one short-lived
// client runs after each restart, so no quarantine has been ended when the next store restarts.
func restartBetweenJobs(b *testbed.Bed, stores ...int) {
	for _, i := range stores {
		b.Restart(false, i)
		b.ShortLived(func(l *quorum.Locker) {
			_, _ = l.TryAcquire(b.T.Context(), "plain")
			b.Settle()
		})
		time.Sleep(2 * time.Minute)
	}
}

func TestRollingRestartWithoutValuesReportsNoLoss(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		restartBetweenJobs(b, 0, 1, 2, 0, 1, 2)
		b.AwaitSpare()
		if b.LossReported() {
			t.Errorf("a loss was reported: %v", b.EventsOf(quorum.EventAdvice))
		}
	})
}

// The surviving store has no values either way, but here it has missed the only write.
func TestRollingRestartReportsTheLossOfTheOnlyValue(t *testing.T) {
	for name, earlier := range map[string][]int{"first restarts": nil, "after restarts without values": {0, 1, 2}} {
		t.Run(name, func(t *testing.T) {
			testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				restartBetweenJobs(b, earlier...)
				b.AwaitSpare()
				b.Down(2)
				b.RunJobs(1)
				b.Heal(2)
				restartBetweenJobs(b, 0, 1)
				if ran := b.RunJobs(1); ran != 1 || !b.LossReported() {
					t.Errorf("%d jobs ran again; loss reported: %v", ran, b.LossReported())
				}
			})
		})
	}
}

func TestRestorationReplacesAnOutdatedValue(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		defer b.Settle()
		l, links := b.FaultyValuesClient()
		lease := testbed.Must(t, l, "k")
		for _, text := range []string{"old", "new"} {
			links[2].Down.Store(text == "new")
			if err := lease.SetValue(t.Context(), text); err != nil {
				t.Fatal(err)
			}
			b.Settle()
		}
		links[2].Down.Store(false)
		if err := l.Forgotten(t.Context(), b.Memory[2].Name()); err != nil { // as after a rollback
			t.Fatal(err)
		}
		b.AwaitSpare()
		stored, complete, err := b.Memory[2].SwapValue(t.Context(), b.Request("k"), "", "")
		if !strings.HasSuffix(stored, "new") || !complete || err != nil {
			t.Errorf("the restored store has %q, complete: %v, error: %v; want the last write", stored, complete, err)
		}
	})
}

// Two stores are quarantined together, and the third fails when its values are first listed.
func TestValuesSurviveABriefFailureOfTheOnlyCompleteStore(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		save := func(ctx context.Context, lease *quorum.Lease) error { return lease.SetValue(ctx, "checkpoint") }
		b.Inject(storetest.Always(storetest.Latency(time.Millisecond)), 0) // a write may reach only the fastest quorum
		if err := l.Do(t.Context(), "k", save); err != nil {
			t.Fatal(err)
		}
		b.Settle()
		b.Heal(0)
		b.Restart(false, 0, 1)
		var failed atomic.Bool
		isListing := func(c storetest.Call) bool { return c.Verb == storetest.VerbValue && c.Request.Limit > time.Second }
		b.Inject(storetest.On(isListing, storetest.Do(func() {
			if !failed.Swap(true) {
				b.Down(2)
				// It returns as the slowest store, so that reads do not find the value there.
				time.AfterFunc(3*time.Second, func() { b.Inject(storetest.Always(storetest.Latency(5*time.Millisecond)), 2) })
			}
		}), testbed.RefuseConnection), 2)
		testbed.Must(t, l, "other")
		time.Sleep(5 * time.Second)
		if !failed.Load() {
			t.Fatal("the values were not listed")
		}
		for range 20 {
			if got, err := l.Value(t.Context(), "k"); err != nil || got != "checkpoint" {
				t.Fatalf("Value = %q, %v; want the checkpoint", got, err)
			}
			time.Sleep(time.Second)
		}
	})
}

// missesSet is a link that loses every request to serve a set.
type missesSet struct {
	*memstore.Store
	set quorum.Fingerprint
}

func (s *missesSet) Serve(ctx context.Context, r quorum.Request, old, sets []quorum.Fingerprint) error {
	if slices.Contains(sets, s.set) {
		return errors.New("unavailable")
	}
	return s.Store.Serve(ctx, r, old, sets)
}

// Only two new stores enter ChangeOpened and acknowledge a write. One loses its data while the other is
// down, so no responding store shows the stage. The value may be lost, but the loss must be reported.
func TestLossOfAValueIsReportedIfTheOpeningIsHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbed.NewBed(t, 6, quorum.Consensus(), memstore.Forgetful())
		defer b.Settle()
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		if err := b.LockerFor(r.Old).Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		r.Advance(time.Second, quorum.ChangeJoining)
		joint, err := quorum.Between(b.LockerFor(r.Old), b.LockerFor(r.New))
		if err != nil {
			t.Fatal(err)
		}
		defer joint.Close(context.Background())
		write := func(l *quorum.Locker, text string) {
			t.Helper()
			if err := l.Do(t.Context(), "k", func(ctx context.Context, lease *quorum.Lease) error { return lease.SetValue(ctx, text) }); err != nil {
				t.Fatal(err)
			}
			b.Settle()
		}
		write(joint, "old")

		operator := b.View()
		newSet := testbed.FingerprintOf(testbed.MustCombine(t, quorum.Consensus(), b.Members()[3:]...), 15*time.Second)
		for _, i := range []int{0, 1, 2, 5} {
			operator.Spoil[i].Replace(&missesSet{b.Memory[i], newSet})
		}
		if report, err := (testbed.Rollout{Bed: operator, Old: r.Old, New: r.New}).Attempt(quorum.ChangeOpened, time.Minute); report == nil || report.Stage != quorum.ChangeOpened {
			t.Fatalf("Change = %+v, %v", report, err)
		}
		writer := operator.LockerFor(r.New)
		write(writer, "new")
		_ = writer.Close(t.Context())

		b.Memory[3].Restart(false)
		b.Down(4)
		for range 60 {
			_, _ = joint.Value(t.Context(), "other")
			time.Sleep(time.Second)
		}
		got, err := testbed.Must(t, joint, "k").Value(t.Context())
		advice := b.EventsOf(quorum.EventAdvice)
		if err == nil && got != "new" && len(advice) == 0 {
			t.Errorf("the next holder read %q instead of the last successful write, and no loss was reported", got)
		}
	})
}

// Once the new set is open, its clients quarantine a store for the lower MaxTTL. A write on the joint set
// must not count an acknowledgment from a store that has lost its data and recovered since.
func TestWriteDoesNotOutlastTheQuarantineOfALowerMaxTTL(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		defer b.Settle()
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: time.Second}}
		links := b.View()
		readOnly := &testbed.FaultyValues{Store: b.Memory[2]}
		set := testbed.MustCombine(t, quorum.Consensus(), links.Spoil[0], links.Spoil[1], readOnly)
		writer := b.LockerOf(set, quorum.MaxTTL(15*time.Second), quorum.TTL(15*time.Second))
		joint, err := quorum.DuringChange(t.Context(), writer, b.LockerOf(set, quorum.MaxTTL(time.Second), quorum.TTL(time.Second)))
		if err != nil {
			t.Fatal(err)
		}
		defer joint.Close(context.Background())
		lease := testbed.Must(t, writer, "k")
		if err := lease.SetValue(t.Context(), "old"); err != nil {
			t.Fatal(err)
		}
		r.Advance(time.Second, quorum.ChangeJoining)
		r.Advance(0, quorum.ChangeOpened)

		readOnly.ReadOnly.Store(true)
		links.Inject(testbed.OnVerb(storetest.VerbValue, storetest.Latency(950*time.Millisecond)), 1) // within CallLimit
		written := make(chan error, 1)
		go func() { written <- lease.SetValue(t.Context(), "new") }()
		synctest.Wait()
		b.Memory[0].Restart(false)
		next := b.LockerFor(r.New)
		for len(written) == 0 { // keeps a client running that restores the store
			_ = next.Do(t.Context(), "other", func(context.Context, *quorum.Lease) error { return nil })
			_, _ = next.Value(t.Context(), "other")
			time.Sleep(50 * time.Millisecond)
		}
		if err := <-written; errors.Is(err, quorum.ErrNoQuorum) {
			return // the write was not reported as successful
		} else if err != nil {
			t.Fatal(err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Minute)
		b.Down(1)
		if got, err := testbed.Must(t, next, "k").Value(t.Context()); got != "new" || err != nil {
			t.Errorf("the next holder read %q, %v, want the last successful write", got, err)
		}
	})
}

// duplicatedCompletion is a link that can deliver its latest CompleteValues request a second time.
type duplicatedCompletion struct {
	*memstore.Store
	scanErr error

	mu     sync.Mutex
	latest func()
}

func (s *duplicatedCompletion) HighestCounter(ctx context.Context, r quorum.Request) (int64, error) {
	if s.scanErr != nil {
		return 0, s.scanErr
	}
	return s.Store.HighestCounter(ctx, r)
}

func (s *duplicatedCompletion) CompleteValues(ctx context.Context, r quorum.Request, base int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = func() { _ = s.Store.CompleteValues(context.Background(), r, base) }
	return s.Store.CompleteValues(ctx, r, base)
}

func (s *duplicatedCompletion) deliverAgain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest()
}

// A store loses its data twice while the other stores are available. If their counters cannot be scanned,
// they report the same token bound both times, which must not make the two recoveries indistinguishable.
func TestCompletionOfAnEarlierRecoveryDoesNotHideDataLoss(t *testing.T) {
	for name, scanErr := range map[string]error{"scan succeeds": nil, "scan fails": errors.New("scan not permitted")} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
				defer b.Settle()
				var links []*duplicatedCompletion
				for i, m := range b.Memory {
					links = append(links, &duplicatedCompletion{Store: m, scanErr: scanErr})
					b.Spoil[i].Replace(links[i])
				}
				locks := b.LockerFor(testbed.ThreeStores)
				if err := locks.Init(t.Context()); err != nil {
					t.Fatal(err)
				}
				lease := testbed.Must(t, locks, "k")
				if err := lease.SetValue(t.Context(), "old"); err != nil {
					t.Fatal(err)
				}
				b.Settle()
				b.Down(2)
				if err := lease.SetValue(t.Context(), "new"); err != nil {
					t.Fatal(err)
				}
				b.Settle()
				b.Heal(2)
				if err := lease.Release(t.Context()); err != nil {
					t.Fatal(err)
				}

				awaitRecovery := func() {
					for range 40 { // more than twice MaxTTL
						_, _ = locks.Value(t.Context(), "other")
						time.Sleep(time.Second)
					}
					r := quorum.Request{Key: "k", Set: testbed.FingerprintOf(b.Set, 15*time.Second)}
					if _, complete, err := b.Memory[0].SwapValue(t.Context(), r, "", ""); !complete || err != nil {
						t.Fatalf("after the recovery: complete = %v, %v", complete, err)
					}
				}
				b.Memory[0].Restart(false)
				awaitRecovery()
				b.Memory[0].Restart(false)
				links[0].deliverAgain()
				awaitRecovery()

				b.Down(1)
				if got, err := testbed.Must(t, locks, "k").Value(t.Context()); got != "new" || err != nil {
					t.Errorf("the next holder read %q, %v, want the last successful write", got, err)
				}
			})
		})
	}
}

// An operator that is slow, or that another operator overtakes, leaves a raised store incomplete. With
// a short MaxTTL, waiting for the operator could use up all the time of a read.
func TestValueIsReadWhenAnOperatorDoesNotCompleteARaisedStore(t *testing.T) {
	const maxTTL = 3 * time.Second
	testbed.InLossyBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		defer b.Settle()
		l := b.Locker(quorum.MaxTTL(maxTTL), quorum.TTL(maxTTL))
		lease := testbed.Must(t, l, "k")
		if err := lease.SetValue(t.Context(), "kept"); err != nil {
			t.Fatal(err)
		}
		r := b.Request("#recovery")
		r.MaxTTL, r.Set, r.Keep = maxTTL, testbed.FingerprintOf(b.Set, maxTTL), time.Hour
		old, _, _ := b.Memory[0].SwapValue(t.Context(), r, "", "")
		record := fmt.Sprintf(`0 0 0 %d {"base":0,"raised_at":%q}`, time.Now().Add(time.Hour).Unix(), time.Now().Format(time.RFC3339Nano))
		if _, _, err := b.Memory[0].SwapValue(t.Context(), r, old, record); err != nil {
			t.Fatal(err)
		}
		if err := b.Memory[0].Raise(t.Context(), r, quorum.Raise{Ceiling: lease.Token() + 1000}); err != nil {
			t.Fatal(err)
		}
		if got, err := l.Value(t.Context(), "k"); got != "kept" || err != nil {
			t.Errorf("Value = %q, %v", got, err)
		}
	})
}

// Another client has ended the first quarantine, so this one ends the second with a quorum. The only store
// that has the values then fails, before this client has read any value from it.
func TestCopyWaitsForAStoreThatFailsJustAfterItWasScanned(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.RunJobs(1)
		b.Settle()
		b.RestartAndWait(0, 1)
		step, _ := b.Memory[0].ReadStep(t.Context(), b.Request(""))
		if err := b.Memory[0].Raise(t.Context(), b.Request(""), quorum.Raise{Quarantine: step.Quarantine, Alone: true}); err != nil {
			t.Fatal(err)
		}
		b.Inject(testbed.OnVerb(storetest.VerbValue, testbed.RefuseConnection), 2)
		l := b.Locker()
		_, _ = l.Inspect(t.Context(), "k") // ends the quarantine
		time.Sleep(time.Second)
		if b.ValuesComplete(0) || b.ValuesComplete(1) {
			t.Error("the empty stores were marked as complete without a wait")
		}
	})
}
