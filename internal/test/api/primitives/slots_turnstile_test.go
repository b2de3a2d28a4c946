package primitives_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

const turnstile = "pool#queue-2#slots"

func TestSlotWaiterCountsTheTurnstilesHolderAsAWaiter(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		occupySlots(b, 2)
		for range 2 {
			defer crowd(t, 1, testbed.AnySlot(t, b.Locker(), 2))()
			b.Settle()
		}
		time.Sleep(3 * time.Second)
		events := b.EventsOf(quorum.EventWaiting)
		if len(events) != 2 {
			t.Fatalf("%d events, want one for each waiter", len(events))
		}
		if e := events[1]; e.Place != 2 || e.Label != "" || e.Left != 0 {
			t.Errorf("the second waiter reports place %d and the holder %q for %v, want place 2 and no holder", e.Place, e.Label, e.Left)
		}
	})
}

// Two slots outpace the turnstile if they are held for less than 10 round trips, or 16 on an SQL store.
func TestEarlierHoldsDecideWhetherAWaiterUsesTheTurnstile(t *testing.T) {
	const roundTrip = 10 * time.Millisecond
	for _, c := range []struct {
		name    string
		cost    int
		holds   []time.Duration // in round trips
		ordered bool
	}{
		{"no holds", 0, nil, true},
		{"one short hold", 0, []time.Duration{7}, true},
		{"many short holds", 0, slices.Repeat([]time.Duration{7}, 10), false},
		{"short holds and one stall", 0, []time.Duration{2, 2, 400}, false},
		{"longer holds", 0, slices.Repeat([]time.Duration{12}, 10), true},
		{"longer holds on an SQL store", 1, slices.Repeat([]time.Duration{12}, 10), false},
	} {
		testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
			b.Spoil[0].Pretend(func(l *quorum.Limits) { l.Cost = c.cost })
			b.Inject(storetest.Always(storetest.Latency(roundTrip)), 0)
			slots := testbed.MustSlots(t, b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), b.Spoil[0])), 2)
			for _, hold := range c.holds {
				if err := inSlot(t, slots, func() { time.Sleep(hold * roundTrip) }); err != nil {
					t.Fatal(err)
				}
			}
			occupySlots(b, 2)
			defer crowd(t, 1, func(ctx context.Context) (testbed.Releaser, error) { return slots.Acquire(ctx) })()
			b.Settle()
			if ordered := b.StoresHolding(turnstile) > 0; ordered != c.ordered {
				t.Errorf("%s: the waiter holds the turnstile: %v, want %v", c.name, ordered, c.ordered)
			}
		})
	}
}

func TestWaiterBehindABacklogStaysOutOfTheTurnstileLonger(t *testing.T) {
	testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
		b.Inject(storetest.Always(storetest.Latency(20*time.Millisecond)), 0)
		l := b.Locker()
		slots := testbed.MustSlots(t, l, 2)
		if err := inSlot(t, slots, func() {}); err != nil {
			t.Fatal(err)
		}
		occupySlots(b, 2)
		const ahead = 16
		testbed.Must(t, b.Locker(), turnstile)
		for range ahead {
			other := b.Locker()
			defer crowd(t, 1, func(ctx context.Context) (testbed.Releaser, error) { return other.Acquire(ctx, turnstile) })()
		}
		time.Sleep(time.Second)
		defer crowd(t, 1, func(ctx context.Context) (testbed.Releaser, error) { return slots.Acquire(ctx) })()
		for _, c := range []struct {
			after time.Duration
			want  int
		}{{5 * time.Second, ahead}, {2 * time.Second, ahead + 1}} {
			time.Sleep(c.after)
			if usage, err := l.Lookup(t.Context(), turnstile); err != nil || usage.Waiting != c.want {
				t.Errorf("%d calls wait for the turnstile, want %d: %v", usage.Waiting, c.want, err)
			}
		}
	})
}
