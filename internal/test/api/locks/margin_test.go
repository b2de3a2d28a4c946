package locks_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

type lockedWork = func(context.Context, *quorum.Lease) error

// The work is canceled a margin before the next owner starts, and keeps the lock until then.
func TestMarginGivesWorkTimeToStop(t *testing.T) {
	margin := quorum.Margin(3 * time.Second)
	for name, run := range map[string]func(context.Context, *quorum.Locker, lockedWork) error{
		"Do":    func(ctx context.Context, l *quorum.Locker, fn lockedWork) error { return l.Do(ctx, "k", fn, margin) },
		"Elect": func(ctx context.Context, l *quorum.Locker, fn lockedWork) error { return l.Elect(ctx, "k", fn) },
		"Once": func(ctx context.Context, l *quorum.Locker, fn lockedWork) error {
			return l.Once(ctx, "k", "1", fn, margin)
		},
		"promoted": func(ctx context.Context, l *quorum.Locker, fn lockedWork) error {
			return l.Do(ctx, "k", func(ctx context.Context, reader *quorum.Lease) error {
				writer, err := reader.Promote(ctx)
				if err != nil {
					return err
				}
				return fn(ctx, writer)
			}, margin, quorum.Shared())
		},
	} {
		for _, heals := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/heals=", heals), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					e := testbed.NewElection(t)
					cutOff := e.Connect()
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					canceled, stopped := make(chan time.Time, 1), make(chan time.Time, 1)
					e.Running.Go(func() {
						_ = run(ctx, cutOff.Locks, func(ctx context.Context, _ *quorum.Lease) error {
							cutOff.Inject(storetest.Hang())
							<-ctx.Done()
							canceled <- time.Now()
							if lost := (*quorum.LostError)(nil); !errors.As(context.Cause(ctx), &lost) || lost.Reason != quorum.LostExpired {
								t.Errorf("the cause is %v, want LostExpired", context.Cause(ctx))
							}
							if heals {
								cutOff.Inject(storetest.Latency(time.Millisecond))
							}
							time.Sleep(2 * time.Second)
							stopped <- time.Now()
							cancel()
							return nil
						})
					})
					time.Sleep(time.Second)
					testbed.Must(t, e.Connect().Locks, "k")
					if len(stopped) == 0 {
						t.Fatal("the next owner started before the work had stopped")
					}
					if !heals {
						testbed.Within(t, "the margin", time.Since(<-canceled), 3*time.Second, 4*time.Second)
					}
				})
			})
		}
	}
}

func TestLeaderSurvivesAnOutageOfSixSeconds(t *testing.T) {
	for _, fault := range []storetest.Fault{storetest.Hang(), storetest.Fail(testbed.ErrDown)} {
		for start := 4 * time.Second; start < 6*time.Second; start += 99 * time.Millisecond {
			synctest.Test(t, func(t *testing.T) {
				e := testbed.NewElection(t)
				leader := e.Stand()
				time.Sleep(start)
				leader.Inject(fault)
				time.Sleep(6 * time.Second)
				leader.Inject(storetest.Latency(time.Millisecond))
				time.Sleep(10 * time.Second)
				if _, terms := e.Measure(); terms != 1 {
					t.Errorf("an outage after %v led to %d terms", start, terms)
				}
			})
		}
	}
}

func TestMarginOfALease(t *testing.T) {
	type options = []quorum.Option
	const s = time.Second
	margin, ttl := quorum.Margin, quorum.TTL
	for name, c := range map[string]struct {
		locker, call options
		elect        bool
		want         time.Duration // Remaining, with a drift allowance of zero; 0 if the call is invalid
	}{
		"Do":                           {want: 12 * s},
		"call":                         {call: options{margin(5 * s)}, want: 10 * s},
		"Locker":                       {locker: options{margin(5 * s)}, want: 10 * s},
		"zero overrides the Locker":    {locker: options{margin(5 * s)}, call: options{margin(0)}, want: 12 * s},
		"negative":                     {call: options{margin(-1), ttl(10 * s)}, want: 8 * s},
		"negative keeps the Locker's":  {locker: options{margin(5 * s)}, call: options{margin(-1)}, want: 10 * s},
		"Locker's with a short TTL":    {locker: options{margin(5 * s)}, call: options{ttl(3 * s)}, want: 2 * s},
		"Elect":                        {elect: true, call: options{ttl(30 * s)}, want: 24 * s},
		"Elect with the Locker's":      {elect: true, locker: options{margin(s)}, want: 14 * s},
		"Elect with a short TTL":       {elect: true, locker: options{margin(5 * s)}, call: options{ttl(3 * s)}, want: 2 * s},
		"Elect with a large allowance": {elect: true, locker: options{quorum.Drift(0, 8*s)}, want: 6500 * time.Millisecond},
		"over half of the TTL":         {call: options{margin(8 * s)}},
		"no time for a renewal":        {call: options{margin(7 * s), quorum.RenewEvery(7500 * time.Millisecond)}},
		"without a unit":               {call: options{margin(3)}},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				l := b.Locker(append(options{quorum.Drift(0, 0)}, c.locker...)...)
				run := l.Do
				if c.elect {
					run = l.Elect
				}
				var left time.Duration
				err := run(t.Context(), "k", func(ctx context.Context, lease *quorum.Lease) error {
					left = lease.Remaining()
					time.Sleep(time.Minute)
					return ctx.Err()
				}, c.call...)
				if invalid := c.want == 0; left != c.want || (invalid && !errors.Is(err, quorum.ErrInvalidOption)) || (!invalid && err != nil) {
					t.Errorf("got %v and %v, want %v", left, err, c.want)
				}
			})
		})
	}
}

func TestFunctionStopsBeforeItsLockPassesOn(t *testing.T) {
	for name, run := range testbed.LockRunners {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				links, stopped := b.View(), make(chan struct{})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go run(ctx, b.LockerOn(links), func(ctx context.Context, _ *quorum.Lease) error { // exits with ctx
					<-ctx.Done()
					time.Sleep(2 * time.Second)
					close(stopped)
					return nil
				})
				time.Sleep(6 * time.Second)
				links.Down(0, 1, 2)
				lease := testbed.Must(t, b.Locker(), "k")
				select {
				case <-stopped:
				default:
					t.Error("the lock passed on while the function was stopping")
				}
				if left := lease.Remaining(); left < 14*time.Second {
					t.Errorf("a lease from Acquire has %v left, want no margin", left)
				}
				<-stopped
				links.Heal(0, 1, 2)
				cancel()
				time.Sleep(time.Minute)
			})
		})
	}
}

func TestExpiringPrecedesTheMarginButNotARenewal(t *testing.T) {
	for _, lead := range []time.Duration{time.Second, 8 * time.Second} {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			lease := testbed.Must(t, b.Locker(), "k", quorum.Margin(3*time.Second), quorum.Expiring(lead))
			time.Sleep(time.Minute)
			if events := b.EventsOf(quorum.EventExpiring); len(events) > 0 {
				t.Fatalf("Expiring(%v) reported a healthy lease", lead)
			}
			b.FaultAll(storetest.VerbExtend, storetest.Fail(testbed.ErrDown))
			<-lease.Context().Done()
			if events := b.EventsOf(quorum.EventExpiring); len(events) != 1 || events[0].Left < time.Second || events[0].Left > lead {
				t.Errorf("Expiring(%v) reported %+v", lead, events)
			}
		})
	}
}

// The margin of the restored TTL is longer than all that remains of the shortened lease.
func TestMarginFollowsTheTTLThroughAMembershipChange(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: time.Minute}, New: testbed.Layout{Stores: testbed.ThreeStores.Stores, MaxTTL: 5 * time.Second}}
		lease := testbed.Must(t, r.Client(), "k", quorum.TTL(30*time.Second), quorum.Margin(10*time.Second))
		r.Advance(40*time.Second, quorum.ChangeJoining)
		if left := lease.Remaining(); left == 0 || left > 3400*time.Millisecond {
			t.Errorf("%v left, want at most two thirds of 5s: %v", left, lease.Err())
		}
		r.Advance(20*time.Second, quorum.ChangeOld)
		if left := lease.Remaining(); left < 9*time.Second || left > 20*time.Second {
			t.Errorf("%v left, want the original TTL and margin: %v", left, lease.Err())
		}
	})
}
