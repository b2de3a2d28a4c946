package api_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// The callers in this file do not wait for each other, so a semaphore that is too slow builds up a backlog.

// slotSources are the ways in which a program obtains the semaphore for each of its calls. Only the
// first lets a call know how long the slots are held.
var slotSources = map[string]func(f *fleet, n int) func() *quorum.Slots{
	"one Slots value": func(f *fleet, n int) func() *quorum.Slots {
		slots := f.semaphore(n)
		return func() *quorum.Slots { return slots }
	},
	"a Slots value for each call": func(f *fleet, n int) func() *quorum.Slots {
		l, _ := f.process()
		return func() *quorum.Slots { return mustSlots(f.t, l, n) }
	},
	"a process for each call": func(f *fleet, n int) func() *quorum.Slots {
		return func() *quorum.Slots { return f.semaphore(n) }
	},
}

// inSlot calls work while it holds a slot.
func inSlot(t *testing.T, slots *quorum.Slots, work func(), options ...quorum.Option) error {
	slot, err := slots.Acquire(t.Context(), options...)
	if err != nil {
		return err
	}
	work()
	return slot.Release(t.Context())
}

func TestSemaphoreWorksOffABurst(t *testing.T) {
	const n, jobs, hold = 16, 128, 200 * time.Millisecond
	for name, source := range slotSources {
		inFleet(t, func(t *testing.T, f *fleet) {
			f.servers, f.roundTrip = f.servers[:1], 20*time.Millisecond
			semaphore, start := source(f, n), time.Now()
			var calls sync.WaitGroup
			for range jobs {
				slots := semaphore()
				calls.Go(func() {
					if err := inSlot(t, slots, func() { time.Sleep(hold) }); err != nil {
						t.Error(err)
					}
				})
			}
			calls.Wait()
			const ideal = jobs * hold / n
			within(t, name+": the burst", time.Since(start), ideal, 2*ideal)
		})
	}
}

//suite:test heavy
func TestSemaphoreRecoversFromAStallWhileCallsKeepArriving(t *testing.T) {
	const n, hold, stall = 16, 400 * time.Millisecond, 3 * time.Second
	const interval = 2 * hold / n // half of the capacity
	for name, source := range slotSources {
		inFleet(t, func(t *testing.T, f *fleet) {
			f.servers, f.roundTrip = f.servers[:1], 30*time.Millisecond
			semaphore, stalled := source(f, n), time.Now().Add(time.Second)
			var calls sync.WaitGroup
			var waiting atomic.Int32
			work := func() {
				waiting.Add(-1)
				if time.Now().After(stalled) {
					time.Sleep(time.Until(stalled.Add(stall)))
				}
				time.Sleep(hold)
			}
			for ; time.Since(stalled) < 4*stall; time.Sleep(interval) {
				slots := semaphore()
				waiting.Add(1)
				calls.Go(func() {
					if err := inSlot(t, slots, work, quorum.Wait(5*stall)); err != nil {
						t.Errorf("%s: a caller starved: %v", name, err)
					}
				})
			}
			if backlog := waiting.Load(); backlog > n {
				t.Errorf("%s: %d calls are still waiting long after the stall", name, backlog)
			}
			calls.Wait()
		})
	}
}

func TestWaiterThatExpectedShortHoldsIsWokenAfterALongOne(t *testing.T) {
	const n = 16
	inFleet(t, func(t *testing.T, f *fleet) {
		slots := f.semaphore(n)
		if err := inSlot(t, slots, func() {}); err != nil {
			t.Fatal(err)
		}
		held, released := f.fill(n), time.Now().Add(3*time.Second)
		time.AfterFunc(time.Until(released), func() { _ = held[0].Release(t.Context()) })
		if _, err := slots.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		within(t, "the handover", time.Since(released), 0, 3*f.roundTrip)
	})
}
