package primitives_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/hint"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// droppingStore is like an SQL store. While its server hangs, it rejects the acquisitions that are
// abandoned before they get a connection.
type droppingStore struct {
	*storetest.Spoiled
	hung    atomic.Bool
	dropped atomic.Int32
}

func rejectedAsSurplus(cause error) error {
	return errors.Join(&quorum.RefusedError{Outcome: quorum.OutcomeContended}, cause)
}

func (s *droppingStore) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if s.hung.Load() {
		time.Sleep(hint.Stalled(r.Limit))
		if hint.OriginOf(ctx).IsAbandoned() {
			s.dropped.Add(1)
			return quorum.Grant{}, rejectedAsSurplus(quorum.Undelivered(hint.ErrSurplus))
		}
	}
	return s.Spoiled.Acquire(ctx, r)
}

func TestDroppedAcquisitionDoesNotMakeAHungStoreLookHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 8
		servers := testbed.RemoteServers(3)
		holder, _ := storetest.NewProcess(t, servers)
		third := &droppingStore{Spoiled: storetest.Spoil(servers[2])}
		locks, links := storetest.NewProcess(t, []quorum.Store{servers[0], servers[1], third})
		for _, link := range links {
			link.Set(storetest.Always(storetest.Latency(time.Millisecond)))
		}
		slowCalls := func() (slow int) {
			for i := range 100 {
				began := time.Now()
				_ = testbed.Must(t, locks, fmt.Sprint("other", i)).Release(t.Context())
				if time.Since(began) > 15*time.Millisecond {
					slow++
				}
				time.Sleep(10 * time.Millisecond)
			}
			return slow
		}
		slowCalls()
		third.hung.Store(true)
		third.Set(storetest.Always(storetest.Hang()))
		defer third.Set()
		slowCalls() // lets the client notice the hang
		take := func(l *quorum.Locker) *quorum.Slot {
			slots, _ := l.Slots("k", n)
			slot, err := slots.Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return slot
		}
		for range n - 1 {
			take(holder)
		}
		for range 8 {
			last := take(holder)
			time.Sleep(time.Second) // the holder gets every vote, so that the next call has to queue
			time.AfterFunc(100*time.Millisecond, func() { _ = last.Release(t.Context()) })
			slot := take(locks)
			if slow := slowCalls(); slow > 0 {
				t.Errorf("%d calls for other keys waited for the hung store", slow)
			}
			_ = slot.Release(t.Context())
		}
		if third.dropped.Load() == 0 {
			t.Error("no acquisition was dropped")
		}
	})
}

// scriptedRejections rejects acquisitions with the given errors, and repeats the last one.
type scriptedRejections struct {
	quorum.Store
	errs               []error
	acquires, releases atomic.Int32
}

func (s *scriptedRejections) Acquire(context.Context, quorum.Request) (quorum.Grant, error) {
	n := int(s.acquires.Add(1))
	s.releases.Store(0)
	return quorum.Grant{}, s.errs[min(n, len(s.errs))-1]
}

func (s *scriptedRejections) Release(context.Context, quorum.Request) error {
	s.releases.Add(1)
	return nil
}

// On a hung server, a needless release would delay Close and make it fail.
func TestDroppedAcquisitionIsReleasedOnlyIfAnotherRequestMayHaveLeftState(t *testing.T) {
	unsent := rejectedAsSurplus(quorum.Undelivered(hint.ErrSurplus))
	queued := &quorum.RefusedError{Outcome: quorum.OutcomeContended, Ticket: 1}
	for name, test := range map[string]struct {
		errs     []error
		releases int32
	}{
		"nothing was sent":       {[]error{unsent}, 0},
		"the owner was queued":   {[]error{queued, unsent}, 1},
		"a duplicate may arrive": {[]error{rejectedAsSurplus(hint.ErrSurplus)}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := &scriptedRejections{Store: testbed.RemoteServers(1)[0], errs: test.errs}
			locks, _ := storetest.NewProcess(t, []quorum.Store{store})
			if _, err := locks.Acquire(t.Context(), "k", quorum.Wait(5*time.Second)); !errors.Is(err, quorum.ErrHeld) {
				t.Errorf("%s: Acquire returned %v, want ErrHeld", name, err)
			}
			synctest.Wait()
			if got := store.releases.Load(); got != test.releases {
				t.Errorf("%s: %d releases followed the last acquisition, want %d", name, got, test.releases)
			}
		})
	}
}

// fillSlots makes a single attempt for each of the free slots.
func fillSlots(t *testing.T, slots *quorum.Slots, free int) {
	t.Helper()
	for ; free > 0; free-- {
		if _, err := slots.TryAcquire(t.Context()); err != nil {
			t.Fatalf("with %d free slots: %v", free, err)
		}
	}
}

func TestTryAcquireGetsTheSurplusSlotsOfAnEarlierSearch(t *testing.T) {
	const n = 20
	for range 20 { // the order of a search is random
		testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
			l, view := ownView(b, quorum.InFlight(1))
			view[0].Set(storetest.On(testbed.ReleasesKey("other"), storetest.Latency(100*time.Millisecond)))
			go testbed.Must(t, l, "other").Release(t.Context()) // keeps the releases of surplus slots from being sent
			synctest.Wait()
			fillSlots(t, testbed.MustSlots(t, l, n), n)
		})
	}
}

// All slots become free together, so the waiter wins several of them.
func TestTryAcquireGetsTheSurplusSlotsOfAnEarlierWait(t *testing.T) {
	for _, latency := range []time.Duration{0, 10 * time.Millisecond} {
		for n := 2; n <= 6; n++ {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l, view := ownView(b)
				for _, link := range view {
					link.Set(storetest.Always(storetest.Latency(latency), storetest.LateReply(latency)))
				}
				var releases sync.WaitGroup
				for _, lease := range occupySlots(b, n) {
					releases.Go(func() {
						time.Sleep(3 * time.Second)
						_ = lease.Release(t.Context())
					})
				}
				slots := testbed.MustSlots(t, l, n)
				if _, err := slots.Acquire(t.Context()); err != nil {
					t.Fatal(err)
				}
				releases.Wait()
				fillSlots(t, slots, n-1)
			})
		}
	}
}

// abandonWait lets a call give up in the queues of all n slots, and returns the leases that hold them.
func abandonWait(b *testbed.Bed, slots *quorum.Slots, n int) []*quorum.Lease {
	held := occupySlots(b, n)
	if _, err := slots.Acquire(b.T.Context(), quorum.Wait(3*time.Second)); !errors.Is(err, quorum.ErrHeld) {
		b.T.Fatalf("Acquire = %v, want ErrHeld", err)
	}
	return held
}

func TestTryAcquireGetsASlotWhoseQueueAnEarlierCallIsLeaving(t *testing.T) {
	for _, stores := range []int{1, 3} {
		for _, n := range []int{1, 2, 10} {
			testbed.InBubble(t, stores, func(t *testing.T, b *testbed.Bed) {
				l, view := ownView(b)
				for _, link := range view {
					link.Set(storetest.On(testbed.ReleasesKey("pool#1"), storetest.Latency(10*time.Millisecond)))
				}
				_ = abandonWait(b, testbed.MustSlots(t, l, n), n)[0].Release(t.Context())
				fillSlots(t, testbed.MustSlots(t, l, n), 1)
			})
		}
	}
}

func TestTryAcquireDoesNotWaitForAWithdrawalFromAFailedMinority(t *testing.T) {
	const n = 2
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l, view := ownView(b)
		view[2].Set(storetest.On(testbed.ReleasesKey("pool#1"), storetest.Fail(nil)))
		slots := testbed.MustSlots(t, l, n)
		abandonWait(b, slots, n)
		began := time.Now()
		_, err := slots.TryAcquire(t.Context())
		if took := time.Since(began); !errors.Is(err, quorum.ErrHeld) || took > 0 {
			t.Errorf("TryAcquire = %v after %v of virtual time", err, took)
		}
	})
}

func TestSurplusSlotWhoseReleaseHangsIsNotReportedAsHeld(t *testing.T) {
	const n, callLimit = 20, 500 * time.Millisecond
	for range 20 { // the order of a search is random
		testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
			l, view := ownView(b, quorum.CallLimit(callLimit))
			view[0].Set(storetest.On(func(c storetest.Call) bool { return c.Verb == storetest.VerbRelease }, storetest.Hang()))
			defer view[0].Set()
			for range n {
				began := time.Now()
				_, err := testbed.MustSlots(t, l, n).TryAcquire(t.Context())
				if took := time.Since(began); (err != nil && !errors.Is(err, quorum.ErrNoQuorum)) || took > 3*callLimit {
					t.Errorf("TryAcquire = %v after %v, want a slot or ErrNoQuorum", err, took)
				}
			}
		})
	}
}
