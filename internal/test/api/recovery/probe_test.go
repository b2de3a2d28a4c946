package recovery_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

var errDiskFull = errors.New("the disk is full")

func onAcquire(faults ...storetest.Fault) storetest.Rule {
	return storetest.On(storetest.Verbs(storetest.VerbAcquire), faults...)
}

// usedLocker returns a Locker that has made no request, for a set in which another holds "k".
func usedLocker(b *testbed.Bed) *quorum.Locker {
	testbed.Must(b.T, b.Locker(), "k")
	b.Settle()
	return b.Locker()
}

func mustInspect(t *testing.T, l *quorum.Locker) *quorum.Status {
	t.Helper()
	s, err := l.Inspect(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// probeRequest returns the latest acquisition that store 0 has received.
func probeRequest(b *testbed.Bed) quorum.Request {
	calls := b.Spoil[0].Log(storetest.Verbs(storetest.VerbAcquire))
	return calls[len(calls)-1].Request
}

func TestStoreThatDoesNotAcceptWritesIsUnavailable(t *testing.T) {
	for name, fault := range map[string]storetest.Fault{
		"rejected":        storetest.Fail(quorum.Undelivered(errDiskFull)),
		"unknown outcome": storetest.DropReply(errDiskFull),
		"stalled":         storetest.Hang(),
		"file permission": storetest.Fail(&fs.PathError{Op: "open", Path: "lock", Err: syscall.EACCES}),
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l := usedLocker(b)
				for failed := 1; failed <= 2; failed++ {
					b.Spoil[failed-1].Set(onAcquire(fault))
					s := mustInspect(t, l)
					if s.Spare != 1-failed || s.LocksOnly || !errors.Is(s.Stores[0].Err, quorum.ErrNotWritable) || s.Stores[2].Err != nil {
						t.Errorf("%d stores fail: Inspect = %+v", failed, s)
					}
					if s.Verdict != quorum.VerdictHeld || len(s.Stores[0].State.Holders) != 1 {
						t.Errorf("%d stores fail: the holder is not reported: %+v", failed, s)
					}
					err := l.Check(t.Context())
					if lost := errors.Is(err, quorum.ErrNoQuorum) && errors.Is(err, quorum.ErrNotWritable); lost != (failed == 2) {
						t.Errorf("%d stores fail: Check = %v", failed, err)
					}
				}
				b.Spoil[0].Set()
				b.Spoil[1].Set()
				if s := mustInspect(t, l); s.Spare != 1 {
					t.Errorf("after the repair: Inspect = %+v", s)
				}
			})
		})
	}
}

func TestClientThatMayNotProbeCountsTheStores(t *testing.T) {
	for _, cause := range []error{fs.ErrPermission, quorum.ErrInvalidKey} {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := usedLocker(b)
			b.FaultAll(storetest.VerbAcquire, storetest.Fail(quorum.Undelivered(fmt.Errorf("rejected: %w", cause))))
			if s := mustInspect(t, l); s.Spare != 1 || s.Stores[0].Err != nil || !errors.Is(s.Stores[0].ProbeErr, cause) {
				t.Errorf("%v: Inspect = %+v", cause, s)
			}
			if err := l.Check(t.Context()); err != nil {
				t.Errorf("%v: Check = %v", cause, err)
			}
		})
	}
}

func TestProbeSkipsUnusedAndQuarantinedStores(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		mustInspect(t, b.Locker())
		if sets, _ := b.Memory[0].Serves(t.Context(), b.Request("")); len(sets) > 0 || b.Calls(storetest.VerbAcquire) > 0 {
			t.Errorf("an unused store was probed and serves %v", sets)
		}
	})
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		b.Memory[0].Restart(false)
		before := len(b.Spoil[0].Log(storetest.Verbs(storetest.VerbAcquire)))
		if s, err := mustInspect(t, l), l.Check(t.Context()); s.Stores[0].State.QuarantineLeft == 0 || err != nil {
			t.Errorf("Inspect = %+v, Check = %v", s, err)
		}
		if len(b.Spoil[0].Log(storetest.Verbs(storetest.VerbAcquire))) > before {
			t.Error("a quarantined store was probed")
		}
	})
}

func TestStoreWithoutOptionalInterfacesIsProbedOnceInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := storetest.Spoil(memstore.New("a", memstore.WithClock(clock.Go())), onAcquire(storetest.Fail(errDiskFull)))
		inner.Pretend(func(l *quorum.Limits) { *l = quorum.Limits{} })
		l, err := quorum.New(testbed.PlainStore{Store: inner}, quorum.WithClock(clock.Go()))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Close(context.Background()) }()
		if s := mustInspect(t, l); s.Spare != 0 || len(inner.Log(nil)) > 0 {
			t.Errorf("before the first lock: Inspect = %+v after calls %v", s, inner.Log(nil))
		}
		_, _ = l.TryAcquire(t.Context(), "k")
		if s := mustInspect(t, l); s.Spare != -1 || !errors.Is(s.Stores[0].Err, errDiskFull) {
			t.Errorf("Inspect = %+v", s)
		}
	})
}

func TestConcurrentProbesSucceedAndLeaveNoVote(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		usedLocker(b)
		for _, s := range b.Spoil {
			s.Set(storetest.Always(storetest.Latency(100 * time.Millisecond)))
		}
		var all sync.WaitGroup
		for range 50 {
			l := b.Locker()
			all.Go(func() {
				if s, err := l.Inspect(t.Context(), "other"); err != nil || s.Spare != 1 {
					t.Errorf("Inspect = %+v, %v", s, err)
				}
			})
		}
		all.Wait()
		b.CheckEmpty(probeRequest(b).Key)
		if forced := b.Spoil[0].Log(storetest.Kinds(quorum.KindForce)); len(forced) > 0 {
			t.Errorf("probes displaced each other: %v", forced)
		}
	})
}

func TestAbandonedProbeIsHiddenAndProvesNothing(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := usedLocker(b)
		mustInspect(t, l)
		abandoned := probeRequest(b)
		abandoned.TTL = time.Minute
		for _, m := range b.Memory {
			if _, err := m.Acquire(t.Context(), abandoned); err != nil {
				t.Fatal(err)
			}
		}
		if list, err := l.List(t.Context(), 1); err != nil || !list.Complete || len(list.Names) != 1 || list.Names[0].Key != "k" {
			t.Errorf("List = %+v, %v; want only k", list, err)
		}
		// Like a full etcd, store a can still report the holder, which takes no write.
		b.Spoil[0].Set(storetest.On(storetest.Kinds(quorum.KindForce), storetest.Fail(errDiskFull)))
		if s := mustInspect(t, l); s.Spare != 0 || !errors.Is(s.Stores[0].Err, errDiskFull) {
			t.Errorf("Inspect = %+v", s)
		}
		if holders := b.Holders(1, abandoned.Key); len(holders) > 0 {
			t.Errorf("the abandoned vote remains: %+v", holders)
		}
	})
}

func TestCanceledProbeIsReleasedAndIsNotAnOutage(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := usedLocker(b)
		b.FaultAll(storetest.VerbAcquire, storetest.LateReply(200*time.Millisecond))
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if err := l.Check(ctx); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, quorum.ErrNotWritable) {
			t.Errorf("Check = %v", err)
		}
		synctest.Sleep(100 * time.Millisecond) // the probes continue until the stores respond
		b.CheckEmpty(probeRequest(b).Key)
	})
}

func TestInspectWithoutProbeOnlyReads(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := usedLocker(b)
		before := b.Calls(storetest.VerbAcquire)
		if s, err := l.Inspect(writeprobe.Skip(t.Context()), "k"); err != nil || s.Spare != 1 || b.Calls(storetest.VerbAcquire) > before {
			t.Errorf("Inspect = %+v, %v after %d acquisitions", s, err, b.Calls(storetest.VerbAcquire)-before)
		}
	})
}

func TestInitDoesNotWaitForUnusableStores(t *testing.T) {
	evicts := fmt.Errorf("%w: the server evicts keys", quorum.ErrUnsupported)
	denied := fmt.Errorf("wrong password: %w", fs.ErrPermission)
	for _, row := range []struct {
		name     string
		cause    error
		unusable int
		used     bool
		fails    bool
	}{
		{"all of a new set", evicts, 3, false, true},
		{"one of a new set", evicts, 1, false, true},
		{"wrong password", denied, 3, false, true},
		{"a quorum of a used set", evicts, 2, true, true},
		{"one of a used set that is recovering", evicts, 1, true, false},
		{"one of a new set is unreachable", errors.New("connection refused"), 1, false, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
				l := b.Locker()
				if row.used {
					if err := l.Init(t.Context()); err != nil {
						t.Fatal(err)
					}
					b.Memory[2].Restart(true)
				} else {
					for _, m := range b.Memory {
						m.Restart(false) // like a server that was never used
					}
				}
				for _, s := range b.Spoil[:row.unusable] {
					s.Set(storetest.Always(storetest.Fail(quorum.Undelivered(row.cause))))
				}
				start := time.Now()
				err := l.Init(t.Context())
				if waited := time.Since(start) > 0; (err != nil) != row.fails || waited == row.fails {
					t.Fatalf("Init = %v after %v", err, time.Since(start))
				}
				if row.fails && (!errors.Is(err, quorum.ErrNoQuorum) || !errors.Is(err, row.cause) || strings.Contains(err.Error(), "responded")) {
					t.Errorf("Init = %v, want ErrNoQuorum with the cause", err)
				}
			})
		})
	}
}

func TestStoreThatCannotEndItsQuarantineIsUnavailable(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := usedLocker(b)
		b.Memory[0].Restart(true)
		b.Spoil[0].Set(storetest.On(storetest.Verbs(storetest.VerbAcquire, storetest.VerbRaise), storetest.Fail(errDiskFull)))
		mustInspect(t, l)
		time.Sleep(2 * time.Minute)
		if s := mustInspect(t, l); !s.Stores[0].State.Quarantine || !errors.Is(s.Stores[0].Err, errDiskFull) {
			t.Errorf("Inspect = %+v", s)
		}
	})
}
