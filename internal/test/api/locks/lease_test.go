package locks_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func TestAcquireContextDoesNotEndTheLease(t *testing.T) {
	// The context passed to Acquire expires long before the work finishes.
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(2 * time.Second))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		type key struct{}
		lease, err := l.Acquire(context.WithValue(ctx, key{}, "value"), "k")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(1500 * time.Millisecond)
		cancel()
		time.Sleep(4500 * time.Millisecond)
		if lease.Err() != nil || lease.Context().Err() != nil || b.StoresHolding("k") != 3 {
			t.Errorf("at three TTLs: %v, %v, held in %d stores", lease.Err(), lease.Context().Err(), b.StoresHolding("k"))
		}
		if got := lease.Context().Value(key{}); got != "value" {
			t.Errorf("the lease's context has the value %v from Acquire's context", got)
		}
	})
}

func TestRenewalIsOnByDefault(t *testing.T) {
	// An hour of virtual time, a tenth of all calls dropped.
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(10 * time.Second))
		for i, sp := range b.Spoil {
			sp.Set(storetest.On(func(c storetest.Call) bool { return c.Verb == storetest.VerbExtend && (c.N+3*i)%10 == 0 }, storetest.Hang()))
		}
		lease := testbed.Must(t, l, "k")
		time.Sleep(time.Hour)
		if err := lease.Err(); err != nil {
			t.Errorf("after an hour: %v", err)
		}
		if n := len(b.EventsOf(quorum.EventRenewed)); n < 1000 {
			t.Errorf("%d renewals in an hour with a TTL of 10 s", n)
		}
	})
}

func TestOneFailedRenewalIsNotLoss(t *testing.T) {
	// The first renewal hangs, and later ones succeed.
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(9 * time.Second))
		for _, sp := range b.Spoil {
			sp.Set(storetest.On(storetest.Nth(storetest.VerbExtend, 1), storetest.Hang()))
		}
		lease := testbed.Must(t, l, "k")
		time.Sleep(12 * time.Second)
		if err := lease.Err(); err != nil {
			t.Errorf("one hanging renewal lost the lease: %v", err)
		}
		if len(b.EventsOf(quorum.EventRenewFailed)) != 1 {
			t.Errorf("%d failed renewals were reported, want 1", len(b.EventsOf(quorum.EventRenewFailed)))
		}
	})
	t.Run("enough definite rejections end the lease immediately", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker(quorum.TTL(9 * time.Second))
			lease := testbed.Must(t, l, "k")
			b.Settle()
			b.Steal("k", 0, 1)
			synctest.Sleep(2600 * time.Millisecond)
			lost := (*quorum.LostError)(nil)
			if !errors.As(context.Cause(lease.Context()), &lost) || lost.Reason != quorum.LostTakenOver {
				t.Errorf("after the first renewal: %v, want taken over", context.Cause(lease.Context()))
			}
		})
	})
}

func TestValidityCountsFromTheRequest(t *testing.T) {
	t.Run("acquisition", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker(quorum.TTL(10 * time.Second))
			for _, sp := range b.Spoil {
				sp.Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.LateReply(150*time.Millisecond)))
			}
			lease := testbed.Must(t, l, "k", quorum.NoRenew())
			if got := lease.Remaining(); got != 9748*time.Millisecond {
				t.Errorf("150 ms into a TTL of 10 s %v remain, want 9.748s", got)
			}
			time.Sleep(time.Second)
			if got := lease.Remaining(); got != 8748*time.Millisecond {
				t.Errorf("a second later %v remain, want 8.748s", got)
			}
		})
	})
	t.Run("extension", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker(quorum.TTL(time.Second), quorum.CallLimit(500*time.Millisecond))
			lease := testbed.Must(t, l, "k", quorum.NoRenew())
			for _, sp := range b.Spoil {
				sp.Set(storetest.On(storetest.Verbs(storetest.VerbExtend), storetest.LateReply(400*time.Millisecond)))
			}
			time.Sleep(200 * time.Millisecond)
			if err := lease.Extend(t.Context(), time.Second); err != nil {
				t.Fatal(err)
			}
			if got := lease.Remaining(); got != 588*time.Millisecond {
				t.Errorf("%v remain 400 ms after the extension was sent, want 588ms", got)
			}
		})
	})
	t.Run("0 after loss and after release", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker(quorum.TTL(time.Second))
			lease, other := testbed.Must(t, l, "k", quorum.NoRenew()), testbed.Must(t, l, "j")
			_ = other.Release(t.Context())
			time.Sleep(time.Second)
			if lease.Remaining() != 0 || other.Remaining() != 0 {
				t.Errorf("%v and %v remain", lease.Remaining(), other.Remaining())
			}
		})
	})
}

func TestNoRenewEndsAtTheTTL(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(time.Second))
		start := time.Now()
		lease := testbed.Must(t, l, "k", quorum.NoRenew())
		<-lease.Context().Done()
		testbed.Within(t, "the loss", time.Since(start), 988*time.Millisecond, 988*time.Millisecond)
		if b.Calls(storetest.VerbExtend) != 0 {
			t.Errorf("%d extensions without renewal", b.Calls(storetest.VerbExtend))
		}
		if _, err := l.Acquire(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		testbed.Within(t, "the next acquisition", time.Since(start), time.Second, 1200*time.Millisecond)
	})
}

func TestTokensIncrease(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		last := int64(0)
		for range 200 {
			lease := testbed.Must(t, l, "k")
			if lease.Token() <= last {
				t.Fatalf("token %d after %d", lease.Token(), last)
			}
			last = lease.Token()
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestTokenIsConstant(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(3 * time.Second))
		lease := testbed.Must(t, l, "k")
		token := lease.Token()
		time.Sleep(21 * time.Second)
		if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
			t.Fatal(err)
		}
		if lease.Token() != token {
			t.Errorf("token %d became %d", token, lease.Token())
		}
		b.Wipe("k", 0, 1, 2)
		time.Sleep(11 * time.Second)
		if lease.Err() == nil || lease.Token() != token {
			t.Errorf("after the loss (%v) the token is %d, want %d", lease.Err(), lease.Token(), token)
		}
	})
}

func TestStorePanicDuringRenewal(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(3 * time.Second))
		lease, other := testbed.Must(t, l, "k"), testbed.Must(t, l, "other")
		b.Settle()
		b.Spoil[1].Set(storetest.On(storetest.Verbs(storetest.VerbExtend), storetest.Panic("boom")))
		time.Sleep(7 * time.Second)
		if lease.Err() != nil || other.Err() != nil {
			t.Errorf("a panicking minority lost leases: %v, %v", lease.Err(), other.Err())
		}
		failed := b.EventsOf(quorum.EventStoreFailed)
		if len(failed) == 0 || failed[0].Store != "b" {
			t.Errorf("the panic was reported as %+v, want a failure of store b", failed)
		}
	})
}

func TestSuspendEndsTheLease(t *testing.T) {
	// The suspend-aware clock jumps ahead before any timer fires.
	synctest.Test(t, func(t *testing.T) {
		b := testbed.NewBed(t, 3, quorum.Consensus())
		c := &testbed.JumpingClock{Start: time.Now()}
		l := b.Locker(quorum.WithClock(c), quorum.TTL(30*time.Second))
		lease := testbed.Must(t, l, "k")
		c.Jump(time.Minute)
		if lease.Err() == nil || lease.Remaining() != 0 || lease.Context().Err() == nil {
			t.Errorf("after a suspend of one minute: %v, %v remain, context %v", lease.Err(), lease.Remaining(), lease.Context().Err())
		}
	})
}

func TestManyLeasesRenewIndependently(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(3 * time.Second))
		var leases []*quorum.Lease
		for i := range 50 {
			leases = append(leases, testbed.Must(t, l, fmt.Sprint("k", i)))
		}
		time.Sleep(time.Minute)
		for _, lease := range leases {
			if lease.Err() != nil {
				t.Error(lease.Err())
			}
		}
	})
}

// The TTL bounds how long the lock of a dead or a paused holder lasts, and renewal is on by default.
func TestTTLBoundsLockOfDeadOrPausedHolder(t *testing.T) {
	const ttl = 3 * time.Second
	for name, options := range map[string][]quorum.Option{"renewed": {quorum.TTL(ttl)}, "not renewed": {quorum.TTL(ttl), quorum.NoRenew()}} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				other := b.Locker()
				free := func(key string) bool {
					lease, err := other.TryAcquire(t.Context(), key)
					if err != nil && !errors.Is(err, quorum.ErrHeld) {
						t.Fatal(err)
					}
					return err == nil && lease.Release(t.Context()) == nil
				}
				working := testbed.Must(t, b.Locker(options...), "work")
				dead := b.Path(quorum.Consensus(), options...)
				testbed.Must(t, dead.Locker, "death")
				dead.Reach() // nothing that it sends arrives any more
				time.Sleep(ttl / 2)
				if free("work") || free("death") {
					t.Error("a lock is free within its TTL")
				}
				time.Sleep(ttl)
				if renewed := name == "renewed"; free("work") == renewed || (working.Err() == nil) != renewed {
					t.Errorf("work for longer than the TTL: %v", working.Err())
				}
				if !free("death") {
					t.Error("the lock of a dead process is not free after the TTL")
				}
			})
		})
	}
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		c := &testbed.JumpingClock{Start: time.Now()}
		paused := testbed.Must(t, b.Locker(quorum.TTL(ttl), quorum.WithClock(c)), "pause")
		c.Jump(ttl)
		if err := paused.Err(); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("after a pause longer than the TTL: %v", err)
		}
	})
}

// The result of a failed acquisition is safe to use, as in `lease, err := l.TryAcquire(…); defer
// lease.Release(ctx)`: it is not held, and no method panics.
func TestNilAndZeroLeasesAreNotHeld(t *testing.T) {
	for name, v := range map[string]any{
		"nil lease": (*quorum.Lease)(nil), "zero lease": new(quorum.Lease),
		"nil group": (*quorum.Group)(nil), "zero group": new(quorum.Group),
		"zero slot": new(quorum.Slot),
	} {
		value := reflect.ValueOf(v)
		for i := range value.NumMethod() {
			method := value.Type().Method(i)
			var in []reflect.Value
			for at := 1; at < method.Type.NumIn(); at++ {
				if p := method.Type.In(at); p == reflect.TypeFor[context.Context]() {
					in = append(in, reflect.ValueOf(t.Context()))
				} else {
					in = append(in, reflect.Zero(p))
				}
			}
			for _, out := range value.Method(i).Call(in) {
				switch result := out.Interface().(type) {
				case error:
					if !errors.Is(result, quorum.ErrNotHeld) {
						t.Errorf("%s: %s returns %v, want ErrNotHeld", name, method.Name, result)
					}
				case context.Context:
					if !errors.Is(context.Cause(result), quorum.ErrNotHeld) {
						t.Errorf("%s: the context of %s ended with %v, want ErrNotHeld", name, method.Name, context.Cause(result))
					}
				default:
					if !out.IsZero() {
						t.Errorf("%s: %s returns %v", name, method.Name, result)
					}
				}
			}
		}
		if err := v.(interface{ Err() error }).Err(); err == nil {
			t.Errorf("%s: Err() = nil, as for a held lease", name)
		}
	}
}

func TestNilStoresAreRejected(t *testing.T) {
	for name, s := range map[string]quorum.Store{
		"nil": nil, "nil pointer": (*memstore.Store)(nil), "nil set": (*quorum.CombinedStore)(nil),
		"zero set": new(quorum.CombinedStore), "in a domain": quorum.InDomain((*memstore.Store)(nil), "rack"),
	} {
		if _, err := quorum.New(s); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("New of %s: %v", name, err)
		}
		if _, err := quorum.Combine(quorum.Consensus(), memstore.New("a"), s); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("Combine with %s: %v", name, err)
		}
	}
	var locks *quorum.Locker
	var set *quorum.CombinedStore
	if err := errors.Join(locks.Close(t.Context()), set.Close()); err != nil {
		t.Error(err)
	}
}

func TestUnknownEnumValuesPrintTheirNumber(t *testing.T) {
	for _, v := range []interface{ String() string }{
		quorum.LossReason(99), quorum.Verdict(99), quorum.Mode(99), quorum.Kind(99), quorum.Previous(99), quorum.EventKind(99),
		quorum.Order(99), quorum.WaitKind(99), quorum.WakeKind(99), quorum.Outcome(99), quorum.ChangeStage(99), quorum.Reach(98),
	} {
		if text := v.String(); !strings.HasSuffix(text, " 99") {
			t.Errorf("%T(99) is %q", v, text)
		}
	}
}

func TestExplicitExtension(t *testing.T) {
	t.Run("never shortens", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker(quorum.TTL(10 * time.Second))
			lease := testbed.Must(t, l, "k", quorum.NoRenew())
			time.Sleep(2 * time.Second)
			before := lease.Remaining()
			if err := lease.Extend(t.Context(), 5*time.Second); err != nil || lease.Remaining() < before {
				t.Errorf("Extend by a shorter TTL: %v, %v remain, want nil and at least %v", err, lease.Remaining(), before)
			}
			if n := b.Calls(storetest.VerbExtend); n < 2 {
				t.Errorf("Extend by a shorter TTL contacted %d stores, want a quorum", n)
			}
			if err := lease.Extend(t.Context(), 12*time.Second); err != nil {
				t.Fatal(err)
			}
			if got := lease.Remaining(); got != 12*time.Second-122*time.Millisecond {
				t.Errorf("%v remain of 12 s", got)
			}
			synctest.Wait()
			for i := range b.Memory {
				if h := b.Holders(i, "k"); len(h) > 0 && h[0].Left != 12*time.Second {
					t.Errorf("store %d keeps the vote for %v, want 12s", i, h[0].Left)
				}
			}
		})
	})
	t.Run("an outage is not a loss", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker(quorum.TTL(10 * time.Second))
			lease := testbed.Must(t, l, "k", quorum.NoRenew())
			token, before := lease.Token(), lease.Remaining()
			for _, sp := range b.Spoil {
				sp.Set(storetest.On(storetest.Verbs(storetest.VerbExtend), storetest.Fail(nil)))
			}
			err := lease.Extend(t.Context(), 20*time.Second)
			if !errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, quorum.ErrLost) {
				t.Errorf("an outage gave %v, want ErrNoQuorum", err)
			}
			if lease.Err() != nil || lease.Remaining() != before || lease.Token() != token {
				t.Errorf("after the outage: %v, %v remain of %v, token %d of %d", lease.Err(), lease.Remaining(), before, lease.Token(), token)
			}
			time.Sleep(before)
			if lost := (*quorum.LostError)(nil); !errors.As(lease.Err(), &lost) || lost.Reason != quorum.LostExpired {
				t.Errorf("at the previous expiry: %v, want LostExpired", lease.Err())
			}
		})
	})
	t.Run("ErrLost when a quorum is no longer possible", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker(quorum.TTL(10 * time.Second))
			lease := testbed.Must(t, l, "k", quorum.NoRenew())
			b.Settle()
			b.Wipe("k", 0, 1)
			err := lease.Extend(t.Context(), 20*time.Second)
			if lost := (*quorum.LostError)(nil); !errors.As(err, &lost) || lost.Reason != quorum.LostQuorum || !errors.Is(err, quorum.ErrLost) {
				t.Errorf("two of three votes are gone: %v, want LostQuorum", err)
			}
			b.Settle()
			if b.StoresHolding("k") != 1 {
				t.Errorf("%d stores hold the key: a lost lease must not repair its votes", b.StoresHolding("k"))
			}
		})
	})
	t.Run("bad times", func(t *testing.T) {
		testbed.InBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
			lease := testbed.Must(t, b.Locker(), "k")
			for _, ttl := range []time.Duration{0, -1, 1<<63 - 1, -1 << 63, 2 * time.Minute} {
				if err := lease.Extend(t.Context(), ttl); !errors.Is(err, quorum.ErrInvalidTTL) {
					t.Errorf("Extend(%d) = %v, want ErrInvalidTTL", ttl, err)
				}
			}
			if n := b.Calls(storetest.VerbExtend); n != 0 {
				t.Errorf("invalid TTLs caused %d calls", n)
			}
		})
	})
	t.Run("concurrent extensions share rounds", func(t *testing.T) {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			lease := testbed.Must(t, b.Locker(), "k")
			errs := make(chan error, 50)
			for i := range 50 {
				go func() { errs <- lease.Extend(t.Context(), time.Duration(16+i%5)*time.Second) }()
			}
			for range 50 {
				if err := <-errs; err != nil {
					t.Error(err)
				}
			}
		})
	})
}

func TestStaleHolderCannotExtend(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker()
		stale := testbed.Must(t, l, "k", quorum.TTL(300*time.Millisecond), quorum.NoRenew())
		time.Sleep(500 * time.Millisecond)
		owner := testbed.Must(t, l, "k", quorum.TTL(10*time.Second), quorum.NoRenew())
		left := owner.Remaining()
		if err := stale.Extend(t.Context(), 10*time.Second); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("the stale holder's extension gave %v, want ErrLost", err)
		}
		if stale.Context().Err() == nil || owner.Remaining() != left || owner.Err() != nil {
			t.Errorf("stale: %v, owner: %v with %v of %v", stale.Err(), owner.Err(), owner.Remaining(), left)
		}
	})
}

func TestOneFailedExtensionReleasesNothing(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		l := b.Locker(quorum.TTL(3 * time.Second))
		lease := testbed.Must(t, l, "k")
		b.Settle()
		b.Spoil[0].Set(storetest.On(storetest.Verbs(storetest.VerbExtend), storetest.Fail(nil)))
		if err := lease.Extend(t.Context(), 4*time.Second); err != nil {
			t.Error(err)
		}
		time.Sleep(8 * time.Second)
		if n := b.Calls(storetest.VerbRelease); n != 0 || lease.Err() != nil {
			t.Errorf("%d releases, and the lease reports %v", n, lease.Err())
		}
	})
}

func TestExtendAfterUndetectedExpiryReturnsErrLost(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		c := &testbed.JumpingClock{Start: time.Now()}
		l := b.Locker(quorum.WithClock(c), quorum.TTL(2*time.Second))
		lease := testbed.Must(t, l, "k")
		c.Jump(10 * time.Second)
		if err := lease.Extend(t.Context(), 2*time.Second); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("Extend after a pause beyond the TTL = %v, want ErrLost", err)
		}
	})
}

// TestStuckWorkLosesItsLock has a job that makes progress for a minute, and then hangs. A
// second one waits for the lock.
func TestStuckWorkLosesItsLock(t *testing.T) {
	for name, tc := range map[string]struct {
		hangs       time.Duration // after its context is canceled
		least, most time.Duration // from the last heartbeat until the next client has the lock
	}{
		"respects its context": {0, 10 * time.Second, 11 * time.Second},
		"ignores its context":  {time.Hour, 20 * time.Second, 26 * time.Second}, // a TTL after the last renewal
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				var last time.Time
				next := make(chan time.Duration, 1)
				err := b.Locker(quorum.Heartbeat(10*time.Second)).Do(t.Context(), "k", func(ctx context.Context, lease *quorum.Lease) error {
					go func() {
						if _, err := b.Locker().Acquire(t.Context(), "k"); err != nil {
							t.Error(err)
						}
						next <- time.Since(last)
					}()
					for range 12 {
						time.Sleep(5 * time.Second)
						lease.Heartbeat()
						last = time.Now()
					}
					<-ctx.Done()
					testbed.Within(t, "the end", time.Since(last), 10*time.Second, 10*time.Second)
					time.Sleep(tc.hangs)
					lease.Heartbeat() // too late
					return context.Cause(ctx)
				})
				if lost, ok := errors.AsType[*quorum.LostError](err); !ok || lost.Reason != quorum.LostHeartbeat {
					t.Errorf("Do = %v, want the reason", err)
				}
				testbed.Within(t, "the next", <-next, tc.least, tc.most)
			})
		})
	}
}

// No heartbeat is due while AcquireAll waits for the remaining keys.
func TestGroupRequiresHeartbeatsOnlyOnceAcquired(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		busy := testbed.Must(t, b.Locker(), "b")
		time.AfterFunc(time.Minute, func() { _ = busy.Release(context.Background()) })
		g, err := b.Locker().AcquireAll(t.Context(), []string{"a", "b"}, quorum.Heartbeat(10*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		for range 5 {
			time.Sleep(9 * time.Second)
			g.Heartbeat()
		}
		if err := g.Err(); err != nil {
			t.Errorf("with heartbeats: %v", err)
		}
		time.Sleep(10 * time.Second)
		if err := g.Err(); !errors.Is(err, quorum.ErrLost) {
			t.Errorf("without heartbeats: %v, want ErrLost", err)
		}
	})
}
