package primitives_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/hint"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func requestsSlot(c storetest.Call) bool {
	return c.Verb == storetest.VerbAcquire && !strings.HasSuffix(c.Request.Key, "#slots")
}

// Slots that have just been taken may be the surplus of another call's wave.
func TestTryAcquireFindsASlotThatAnotherSearchHeldForAMoment(t *testing.T) {
	const n = 5
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		held := occupySlots(b, n)
		l, view := ownView(b)
		view[0].Set(storetest.On(requestsSlot, storetest.LateReply(10*time.Millisecond)))
		time.AfterFunc(5*time.Millisecond, func() {
			tried := view[0].Log(requestsSlot)[0].Request.Key
			_ = held[slices.IndexFunc(held, func(l *quorum.Lease) bool { return l.Key() == tried })].Release(t.Context())
		})
		if _, err := testbed.MustSlots(t, l, n).TryAcquire(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// sharing records whether a request was meant to share a connection.
type sharing struct {
	quorum.Store
	shared atomic.Bool
}

func (s *sharing) Unwrap() quorum.Store { return s.Store }

func (s *sharing) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if hint.OriginOf(ctx).Caller != nil {
		s.shared.Store(true)
	}
	return s.Store.Acquire(ctx, r)
}

func TestRequestsForSlotsShareAConnectionOnlyIfTheyHaveTime(t *testing.T) {
	const n = 8
	for roundTrip, want := range map[time.Duration]bool{20 * time.Millisecond: true, 400 * time.Millisecond: false} {
		testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
			occupySlots(b, n)
			b.Inject(storetest.Always(storetest.Latency(roundTrip)), 0)
			store := &sharing{Store: b.Spoil[0]}
			_, err := testbed.MustSlots(t, b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), store)), n).TryAcquire(t.Context())
			if shared := store.shared.Load(); shared != want || !errors.Is(err, quorum.ErrHeld) {
				t.Errorf("%v: TryAcquire = %v with sharing %v, want ErrHeld and %v", roundTrip, err, shared, want)
			}
		})
	}
}
