package api_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/handover"
	"github.com/quorumlock/quorum/storetest"
)

// mustReusable acquires "k" as the CLI does for a handle, so the marshaled lease has no transfer lock.
func mustReusable(t *testing.T, l *quorum.Locker, options ...quorum.Option) *quorum.Lease {
	t.Helper()
	lease, err := l.Acquire(handover.Reusable(t.Context()), "k", options...)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func mustResume(t *testing.T, l *quorum.Locker, data []byte) *quorum.Lease {
	t.Helper()
	lease, err := l.Resume(t.Context(), data)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

// onKey applies a fault to the calls of one verb for one key.
func onKey(verb storetest.Verb, key string, fault storetest.Fault) storetest.Rule {
	return storetest.On(func(c storetest.Call) bool { return c.Verb == verb && c.Request.Key == key }, fault)
}

func transferKey(t *testing.T, data []byte) string {
	t.Helper()
	h, err := handover.Decode(data)
	if err != nil {
		t.Fatal(err)
	}
	return h.Transfer.Key
}

func TestLeaseIsResumedOnlyOnce(t *testing.T) {
	for _, options := range [][]quorum.Option{nil, {quorum.Shared()}} {
		inBubble(t, 3, func(t *testing.T, b *bed) {
			b.allowHandovers()
			lease, late := must(t, b.locker(), "k", options...), b.locker()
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
				data := mustMarshal(t, lease)
				checkSpent()
				lease, spent = mustResume(t, b.locker(), data), append(spent, data)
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
		inBubble(t, 3, func(t *testing.T, b *bed) {
			b.allowHandovers()
			data := mustMarshal(t, must(t, b.locker(), "k"))
			b.addLatency()
			b.down(down...)
			var holders atomic.Int32
			var all sync.WaitGroup
			for range 4 {
				l := b.locker()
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
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.allowHandovers()
		data := mustMarshal(t, must(t, b.locker(), "k"))
		b.inject(onKey(storetest.VerbExtend, "k", refuseConnection), 0, 1)
		l := b.locker()
		if _, err := l.Resume(t.Context(), data); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Fatalf("Resume = %v, want ErrNoQuorum", err)
		}
		b.heal(0, 1)
		mustResume(t, l, data)
	})
}

func TestResumeFailsUnlessItReleasesTheTransferLock(t *testing.T) {
	for _, closes := range []bool{false, true} {
		inBubble(t, 3, func(t *testing.T, b *bed) {
			b.allowHandovers()
			data := mustMarshal(t, must(t, b.locker(), "k"))
			links := b.view()
			links.allowHandovers()
			links.inject(onKey(storetest.VerbRelease, transferKey(t, data), refuseConnection), 0, 1, 2)
			l, want := b.lockerOn(links), quorum.ErrNoQuorum
			if closes {
				time.AfterFunc(time.Second, func() { _ = l.Close(t.Context()) })
				want = quorum.ErrClosed
			}
			if _, err := l.Resume(t.Context(), data); !errors.Is(err, want) {
				t.Fatalf("Resume = %v, want %v", err, want)
			}
			mustResume(t, b.locker(), data)
		})
	}
}

func TestLeaseStaysHeldIfMarshalMeetsAnOutage(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.allowHandovers()
		lease := must(t, b.locker(), "k")
		b.down(0, 1)
		if _, err := lease.Marshal(); !errors.Is(err, quorum.ErrNoQuorum) || lease.Err() != nil {
			t.Fatalf("Marshal = %v, and the lease reports %v; want ErrNoQuorum and a held lease", err, lease.Err())
		}
		b.heal(0, 1)
		mustResume(t, b.locker(), mustMarshal(t, lease))
	})
}

// The client cannot reach enough of the added stores to learn that the new set is open.
func TestOldStoresCannotDenyALeaseOfTheNewSet(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		b.allowHandovers()
		r := rollout{b, threeStores, otherStores}
		links := rollout{b.view(), r.old, r.new}
		links.allowHandovers()
		behind := links.client()
		r.advance(2*time.Second, quorum.ChangeJoining, quorum.ChangeJoined)
		links.down(3, 4)
		r.advance(0, quorum.ChangeOpened)
		data := mustMarshal(t, mustReusable(t, r.client()))
		if _, err := behind.Resume(t.Context(), data); !errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, quorum.ErrNotHeld) {
			t.Errorf("Resume = %v, want ErrNoQuorum", err)
		}
		links.heal(3, 4)
		mustResume(t, behind, data)
	})
}
