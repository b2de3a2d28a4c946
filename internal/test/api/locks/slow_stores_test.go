package locks_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// slowDown gives every store the round trip d.
func slowDown(b *testbed.Bed, d time.Duration) {
	for _, sp := range b.Spoil {
		sp.Set(storetest.Always(storetest.Latency(d/2), storetest.LateReply(d/2)))
	}
}

// longestLimit returns the longest timeout of a call to store i.
func longestLimit(b *testbed.Bed, i int) (longest time.Duration) {
	for _, c := range b.Spoil[i].Log(storetest.Verbs(storetest.VerbAcquire)) {
		longest = max(longest, c.Request.Limit)
	}
	return longest
}

func TestWaiterAcquiresAndKeepsALockOnSlowStores(t *testing.T) {
	situations := map[string]func(t *testing.T, b *testbed.Bed, slow func()){
		"free": func(_ *testing.T, _ *testbed.Bed, slow func()) { slow() },
		"after an outage": func(_ *testing.T, b *testbed.Bed, slow func()) {
			for i := range b.Spoil {
				b.Hang(i)
			}
			time.AfterFunc(20*time.Second, slow)
		},
		"queued": func(_ *testing.T, b *testbed.Bed, slow func()) {
			holder, _ := b.RemoteLocker()
			lease := testbed.Must(b.T, holder, "k")
			time.AfterFunc(3*time.Second, slow)
			time.AfterFunc(20*time.Second, func() { _ = lease.Release(b.T.Context()) })
		},
	}
	for name, prepare := range situations {
		for _, stores := range []int{1, 3, 5} {
			for _, queues := range []bool{true, false} {
				for _, roundTrip := range []time.Duration{1200 * time.Millisecond, 3 * time.Second} {
					t.Run(fmt.Sprintf("%s, %d stores, queues %t, %v", name, stores, queues, roundTrip), func(t *testing.T) {
						testbed.InBubble(t, stores, func(t *testing.T, b *testbed.Bed) {
							for _, sp := range b.Spoil {
								sp.Pretend(func(l *quorum.Limits) { l.Queues = queues })
							}
							b.Set = testbed.MustCombine(t, quorum.Consensus(), b.Members()...)
							prepare(t, b, func() { slowDown(b, roundTrip) })
							lease := testbed.Must(t, b.Locker(), "k", quorum.Wait(2*time.Minute))
							time.Sleep(30 * time.Second)
							if err := lease.Err(); err != nil {
								t.Error(err)
							}
							slowDown(b, 0)
							time.Sleep(5 * time.Second) // for the calls in flight
						})
					})
				}
			}
		}
	}
}

func TestLockThatWasAcquiredOnSlowStoresIsReleased(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.Inject(storetest.Always(storetest.Latency(1200*time.Millisecond)), 0, 1, 2)
		if err := testbed.Must(t, b.Locker(), "k", quorum.Wait(time.Minute)).Release(t.Context()); err != nil {
			t.Error(err)
		}
		b.Heal(0, 1, 2)
		time.Sleep(5 * time.Second)
		b.CheckEmpty("k")
	})
}

// A store may need several round trips to grant a vote, and only one to offer a turn.
func TestWaiterAcquiresALockIfOnlyVotesAreSlow(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		holder := testbed.Must(t, b.Locker(), "k")
		acquired := testbed.AcquireLater(t.Context(), b.Locker(), quorum.Wait(20*time.Second))
		time.Sleep(3 * time.Second)
		mayGrant := func(c storetest.Call) bool {
			return c.Verb == storetest.VerbAcquire && c.Request.Wait != quorum.WaitQueue
		}
		b.Inject(storetest.On(mayGrant, storetest.Latency(1200*time.Millisecond)), 0, 1, 2)
		_ = holder.Release(t.Context())
		if err := <-acquired; err != nil {
			t.Error(err)
		}
	})
}

func TestCallsThatDoNotWaitOutAnOutageKeepTheirTimeout(t *testing.T) {
	for name, option := range map[string]quorum.Option{"single attempt": quorum.Wait(0), "FailOnOutage": quorum.FailOnOutage()} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				slowDown(b, 1200*time.Millisecond)
				defer slowDown(b, 0)
				l := b.Locker()
				for range 3 {
					if _, err := l.Acquire(t.Context(), "k", option); !errors.Is(err, quorum.ErrNoQuorum) {
						t.Fatalf("Acquire = %v, want ErrNoQuorum", err)
					}
				}
				for i := range b.Spoil {
					testbed.Within(t, "the longest timeout", longestLimit(b, i), 0, time.Second)
				}
			})
		})
	}
}

func TestLongerTimeoutsDoNotDelayTheReportOfAnOutage(t *testing.T) {
	for wait := 1500 * time.Millisecond; wait < 12*time.Second; wait += time.Second {
		t.Run(wait.String(), func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				b.Hang(0, 1, 2)
				defer b.Heal(0, 1, 2)
				start := time.Now()
				if _, err := b.Locker().Acquire(t.Context(), "k", quorum.Wait(wait)); !errors.Is(err, quorum.ErrNoQuorum) {
					t.Errorf("Acquire = %v, want ErrNoQuorum", err)
				}
				testbed.Within(t, "Acquire", time.Since(start), wait, wait+100*time.Millisecond)
				waiting := b.EventsOf(quorum.EventWaiting)
				if wait > 2*time.Second && (len(waiting) == 0 || !errors.Is(waiting[0].Err, quorum.ErrNoQuorum)) {
					t.Errorf("the waiting events are %v, want ErrNoQuorum", waiting)
				}
			})
		})
	}
}

func TestHungMinorityDoesNotLengthenTheTimeout(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		testbed.Must(t, b.Locker(), "k")
		hung := b.QueryOrder("k")[0]
		b.Hang(hung)
		defer b.Heal(hung)
		if _, err := b.Locker().Acquire(t.Context(), "k", quorum.Wait(20*time.Second)); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("Acquire = %v, want ErrHeld", err)
		}
		testbed.Within(t, "the longest timeout", longestLimit(b, hung), time.Second, time.Second)
	})
}
