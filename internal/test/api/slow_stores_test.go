package api_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// slowDown gives every store the round trip d.
func (b *bed) slowDown(d time.Duration) {
	for _, sp := range b.spoil {
		sp.Set(storetest.Always(storetest.Latency(d/2), storetest.LateReply(d/2)))
	}
}

// longestLimit returns the longest timeout of a call to store i.
func (b *bed) longestLimit(i int) (longest time.Duration) {
	for _, c := range b.spoil[i].Log(storetest.Verbs(storetest.VerbAcquire)) {
		longest = max(longest, c.Request.Limit)
	}
	return longest
}

func TestWaiterAcquiresAndKeepsALockOnSlowStores(t *testing.T) {
	situations := map[string]func(t *testing.T, b *bed, slow func()){
		"free": func(_ *testing.T, _ *bed, slow func()) { slow() },
		"after an outage": func(_ *testing.T, b *bed, slow func()) {
			for i := range b.spoil {
				b.hang(i)
			}
			time.AfterFunc(20*time.Second, slow)
		},
		"queued": func(_ *testing.T, b *bed, slow func()) {
			holder, _ := b.remoteLocker()
			lease := must(b.t, holder, "k")
			time.AfterFunc(3*time.Second, slow)
			time.AfterFunc(20*time.Second, func() { _ = lease.Release(b.t.Context()) })
		},
	}
	for name, prepare := range situations {
		for _, stores := range []int{1, 3, 5} {
			for _, queues := range []bool{true, false} {
				for _, roundTrip := range []time.Duration{1200 * time.Millisecond, 3 * time.Second} {
					t.Run(fmt.Sprintf("%s, %d stores, queues %t, %v", name, stores, queues, roundTrip), func(t *testing.T) {
						inBubble(t, stores, func(t *testing.T, b *bed) {
							for _, sp := range b.spoil {
								sp.Pretend(func(l *quorum.Limits) { l.Queues = queues })
							}
							b.set = mustCombine(t, quorum.Consensus(), b.members()...)
							prepare(t, b, func() { b.slowDown(roundTrip) })
							lease := must(t, b.locker(), "k", quorum.Wait(2*time.Minute))
							time.Sleep(30 * time.Second)
							if err := lease.Err(); err != nil {
								t.Error(err)
							}
							b.slowDown(0)
							time.Sleep(5 * time.Second) // for the calls in flight
						})
					})
				}
			}
		}
	}
}

func TestLockThatWasAcquiredOnSlowStoresIsReleased(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.inject(storetest.Always(storetest.Latency(1200*time.Millisecond)), 0, 1, 2)
		if err := must(t, b.locker(), "k", quorum.Wait(time.Minute)).Release(t.Context()); err != nil {
			t.Error(err)
		}
		b.heal(0, 1, 2)
		time.Sleep(5 * time.Second)
		b.checkEmpty("k")
	})
}

// A store may need several round trips to grant a vote, and only one to offer a turn.
func TestWaiterAcquiresALockIfOnlyVotesAreSlow(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		holder := must(t, b.locker(), "k")
		acquired := acquireLater(t.Context(), b.locker(), quorum.Wait(20*time.Second))
		time.Sleep(3 * time.Second)
		mayGrant := func(c storetest.Call) bool {
			return c.Verb == storetest.VerbAcquire && c.Request.Wait != quorum.WaitQueue
		}
		b.inject(storetest.On(mayGrant, storetest.Latency(1200*time.Millisecond)), 0, 1, 2)
		_ = holder.Release(t.Context())
		if err := <-acquired; err != nil {
			t.Error(err)
		}
	})
}

func TestCallsThatDoNotWaitOutAnOutageKeepTheirTimeout(t *testing.T) {
	for name, option := range map[string]quorum.Option{"single attempt": quorum.Wait(0), "FailOnOutage": quorum.FailOnOutage()} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				b.slowDown(1200 * time.Millisecond)
				defer b.slowDown(0)
				l := b.locker()
				for range 3 {
					if _, err := l.Acquire(t.Context(), "k", option); !errors.Is(err, quorum.ErrNoQuorum) {
						t.Fatalf("Acquire = %v, want ErrNoQuorum", err)
					}
				}
				for i := range b.spoil {
					within(t, "the longest timeout", b.longestLimit(i), 0, time.Second)
				}
			})
		})
	}
}

func TestLongerTimeoutsDoNotDelayTheReportOfAnOutage(t *testing.T) {
	for wait := 1500 * time.Millisecond; wait < 12*time.Second; wait += time.Second {
		t.Run(wait.String(), func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				b.hang(0, 1, 2)
				defer b.heal(0, 1, 2)
				start := time.Now()
				if _, err := b.locker().Acquire(t.Context(), "k", quorum.Wait(wait)); !errors.Is(err, quorum.ErrNoQuorum) {
					t.Errorf("Acquire = %v, want ErrNoQuorum", err)
				}
				within(t, "Acquire", time.Since(start), wait, wait+100*time.Millisecond)
				waiting := b.eventsOf(quorum.EventWaiting)
				if wait > 2*time.Second && (len(waiting) == 0 || !errors.Is(waiting[0].Err, quorum.ErrNoQuorum)) {
					t.Errorf("the waiting events are %v, want ErrNoQuorum", waiting)
				}
			})
		})
	}
}

func TestHungMinorityDoesNotLengthenTheTimeout(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		must(t, b.locker(), "k")
		hung := b.queryOrder("k")[0]
		b.hang(hung)
		defer b.heal(hung)
		if _, err := b.locker().Acquire(t.Context(), "k", quorum.Wait(20*time.Second)); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("Acquire = %v, want ErrHeld", err)
		}
		within(t, "the longest timeout", b.longestLimit(hung), time.Second, time.Second)
	})
}
