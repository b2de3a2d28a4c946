package locks_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestLeaseIsResumedOnlyOnce(t *testing.T) {
	for _, options := range [][]quorum.Option{nil, {quorum.Shared()}} {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			b.AllowHandovers()
			lease, late := testbed.Must(t, b.Locker(), "k", options...), b.Locker()
			var spent [][]byte
			checkSpent := func() {
				t.Helper()
				for i, data := range spent {
					if _, err := late.Resume(t.Context(), data); !errors.Is(err, quorum.ErrNotHeld) {
						t.Fatalf("repeating transfer %d of %d: %v, want ErrNotHeld", i+1, len(spent), err)
					}
				}
			}
			for range 3 {
				data := testbed.MustMarshal(t, lease)
				checkSpent()
				lease, spent = testbed.MustResume(t, b.Locker(), data), append(spent, data)
				checkSpent()
				time.Sleep(2 * time.Minute)
				checkSpent()
			}
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestOneOfConcurrentCallsResumesALease(t *testing.T) {
	for _, down := range [][]int{nil, {0}, {1}, {2}} {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			b.AllowHandovers()
			data := testbed.MustMarshal(t, testbed.Must(t, b.Locker(), "k"))
			b.AddLatency()
			b.Down(down...)
			var holders atomic.Int32
			var all sync.WaitGroup
			for range 4 {
				l := b.Locker()
				all.Go(func() {
					if _, err := l.Resume(t.Context(), data); err == nil {
						holders.Add(1)
					} else if !errors.Is(err, quorum.ErrNotHeld) {
						t.Errorf("Resume = %v, want ErrNotHeld", err)
					}
				})
			}
			if all.Wait(); holders.Load() != 1 {
				t.Errorf("%d holders without stores %v, want 1", holders.Load(), down)
			}
		})
	}
}

func TestResumeCanBeRetriedIfTheLeaseWasNotConfirmed(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.AllowHandovers()
		data := testbed.MustMarshal(t, testbed.Must(t, b.Locker(), "k"))
		b.Inject(testbed.OnKey(storetest.VerbExtend, "k", testbed.RefuseConnection), 0, 1)
		l := b.Locker()
		if _, err := l.Resume(t.Context(), data); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Fatalf("Resume = %v, want ErrNoQuorum", err)
		}
		b.Heal(0, 1)
		testbed.MustResume(t, l, data)
	})
}

func TestResumeFailsUnlessItReleasesTheTransferLock(t *testing.T) {
	for _, closes := range []bool{false, true} {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			b.AllowHandovers()
			data := testbed.MustMarshal(t, testbed.Must(t, b.Locker(), "k"))
			links := b.View()
			links.AllowHandovers()
			links.Inject(testbed.OnKey(storetest.VerbRelease, testbed.TransferKey(t, data), testbed.RefuseConnection), 0, 1, 2)
			l, want := b.LockerOn(links), quorum.ErrNoQuorum
			if closes {
				time.AfterFunc(time.Second, func() { _ = l.Close(t.Context()) })
				want = quorum.ErrClosed
			}
			if _, err := l.Resume(t.Context(), data); !errors.Is(err, want) {
				t.Fatalf("Resume = %v, want %v", err, want)
			}
			testbed.MustResume(t, b.Locker(), data)
		})
	}
}

func TestLeaseStaysHeldIfMarshalMeetsAnOutage(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.AllowHandovers()
		lease := testbed.Must(t, b.Locker(), "k")
		b.Down(0, 1)
		if _, err := lease.Marshal(); !errors.Is(err, quorum.ErrNoQuorum) || lease.Err() != nil {
			t.Fatalf("Marshal = %v, and the lease reports %v; want ErrNoQuorum and a held lease", err, lease.Err())
		}
		b.Heal(0, 1)
		testbed.MustResume(t, b.Locker(), testbed.MustMarshal(t, lease))
	})
}

// The client cannot reach enough of the added stores to learn that the new set is open.
func TestOldStoresCannotDenyALeaseOfTheNewSet(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		b.AllowHandovers()
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		links := testbed.Rollout{Bed: b.View(), Old: r.Old, New: r.New}
		links.AllowHandovers()
		behind := links.Client()
		r.Advance(2*time.Second, quorum.ChangeJoining, quorum.ChangeJoined)
		links.Down(3, 4)
		r.Advance(0, quorum.ChangeOpened)
		data := testbed.MustMarshal(t, testbed.MustReusable(t, r.Client()))
		if _, err := behind.Resume(t.Context(), data); !errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, quorum.ErrNotHeld) {
			t.Errorf("Resume = %v, want ErrNoQuorum", err)
		}
		links.Heal(3, 4)
		testbed.MustResume(t, behind, data)
	})
}
