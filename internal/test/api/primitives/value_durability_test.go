package primitives_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// settingsReader is a client's view of a server that may be volatile. Like a real store, it learns
// the setting from its requests for values.
type settingsReader struct {
	quorum.Store
	quorum.ValueStore
	server *atomic.Bool // whether the server is volatile now
	seen   atomic.Pointer[bool]
}

func (s *settingsReader) Unwrap() quorum.Store { return s.Store }

func (s *settingsReader) SwapValue(ctx context.Context, r quorum.Request, old, put string) (string, bool, error) {
	now, complete, err := s.ValueStore.SwapValue(ctx, r, old, put)
	if err == nil {
		s.seen.Store(new(s.server.Load()))
	}
	return now, complete, err
}

func (s *settingsReader) Volatile() (string, bool) {
	seen := s.seen.Load()
	if seen != nil && *seen {
		return "persistence is off", true
	}
	return "", seen != nil
}

// volatileBed has one server for each letter of its kinds: v for a volatile one, and d for a durable one.
type volatileBed struct {
	*testbed.Bed
	volatile []atomic.Bool
}

func inVolatileBubble(t *testing.T, kinds string, f func(*testing.T, volatileBed), options ...memstore.Option) {
	synctest.Test(t, func(t *testing.T) {
		b := volatileBed{testbed.NewBed(t, len(kinds), quorum.Consensus(), options...), make([]atomic.Bool, len(kinds))}
		for i, kind := range kinds {
			b.volatile[i].Store(kind == 'v')
		}
		f(t, b)
	})
}

func (b volatileBed) stores(indexes ...int) (all []quorum.Store) {
	for _, i := range indexes {
		values, _ := quorum.As[quorum.ValueStore](b.Spoil[i])
		all = append(all, &settingsReader{Store: b.Spoil[i], ValueStore: values, server: &b.volatile[i]})
	}
	return all
}

// client returns a Locker that knows nothing about the given servers yet.
func (b volatileBed) client(indexes ...int) *quorum.Locker {
	return b.clientOf(b.stores(indexes...)...)
}

func (b volatileBed) clientOf(members ...quorum.Store) *quorum.Locker {
	b.Set = testbed.MustCombine(b.T, quorum.Consensus(), members...)
	return b.Locker()
}

func (b volatileBed) volatileWarning() error {
	b.Settle()
	for _, e := range b.EventsOf(quorum.EventAdvice) {
		if errors.Is(e.Err, quorum.ErrUnsupported) {
			return e.Err
		}
	}
	return nil
}

func runTick(t *testing.T, l *quorum.Locker, tick string, options ...quorum.Option) (ran bool, err error) {
	err = l.Once(t.Context(), "job", tick, func(context.Context, *quorum.Lease) error { ran = true; return nil }, options...)
	return ran, err
}

func wantVolatile(t *testing.T, err error, names string) {
	t.Helper()
	if !errors.Is(err, quorum.ErrUnsupported) || errors.Is(err, quorum.ErrNoQuorum) ||
		!strings.Contains(err.Error(), "on "+names+", persistence is off; or accept that risk with allow_volatile=true") {
		t.Errorf("got %v, want ErrUnsupported that names %s, the setting and the opt-in", err, names)
	}
}

func TestWritesNeedADurableStoreInEveryQuorum(t *testing.T) {
	slow := storetest.Always(storetest.Latency(200 * time.Millisecond))
	for name, test := range map[string]struct {
		kinds    string
		fault    func(volatileBed)
		rejected string
	}{
		"volatile stores":            {"vvv", func(b volatileBed) { b.Hang(2) }, `"a", "b"`},
		"volatile majority":          {"vvd", func(volatileBed) {}, `"a", "b"`},
		"slow volatile store":        {"vvd", func(b volatileBed) { b.Inject(slow, 1) }, `"a", "b"`},
		"hung durable store":         {"vvd", func(b volatileBed) { b.Hang(2) }, `"a", "b"`},
		"volatile minority":          {"vdd", func(volatileBed) {}, ""},
		"minority and a hung store":  {"vdd", func(b volatileBed) { b.Hang(2) }, ""},
		"minority and a store down":  {"vdd", func(b volatileBed) { b.Down(2) }, ""},
		"durable stores with a hang": {"ddd", func(b volatileBed) { b.Hang(2) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inVolatileBubble(t, test.kinds, func(t *testing.T, b volatileBed) {
				test.fault(b)
				ran, onceErr := runTick(t, b.client(0, 1, 2), "1")
				setErr := testbed.Must(t, b.client(0, 1, 2), "k").SetValue(t.Context(), "saved")
				got, err := b.client(0, 1, 2).Value(t.Context(), "k")
				accepted := test.rejected == ""
				if err != nil || ran != accepted || (got == "saved") != accepted {
					t.Errorf("the job ran: %v; Value = %q, %v", ran, got, err)
				}
				if !accepted {
					wantVolatile(t, onceErr, test.rejected)
					wantVolatile(t, setErr, test.rejected)
				} else if err := errors.Join(onceErr, setErr); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestVolatileStoreRejectsAJobBeforeItWaitsAndAcceptsItOnceFixed(t *testing.T) {
	inVolatileBubble(t, "v", func(t *testing.T, b volatileBed) {
		holder, l := testbed.Must(t, b.client(0), "job"), b.client(0)
		for _, option := range []quorum.Option{quorum.Again(), quorum.Label("an ordinary run")} {
			_, err := runTick(t, l, "1", option, quorum.Wait(time.Hour))
			wantVolatile(t, err, `"a"`)
		}
		if s, _ := l.Inspect(t.Context(), "k"); s.Durable || s.VolatileErr == nil || s.Spare != 0 {
			t.Errorf("Inspect = %+v, want a healthy volatile set", s)
		}
		_ = holder.Release(t.Context())
		b.volatile[0].Store(false)
		if ran, err := runTick(t, l, "1", quorum.Again()); !ran || err != nil {
			t.Errorf("after the fix, the job ran: %v, %v", ran, err)
		}
		if s, _ := l.Inspect(t.Context(), "k"); !s.Durable || s.VolatileErr != nil {
			t.Errorf("Inspect = %+v, want a durable set", s)
		}
		b.volatile[0].Store(true)
		wantVolatile(t, testbed.Must(t, l, "k").SetValue(t.Context(), "saved"), `"a"`)
	})
}

func TestVolatileStoresOfNestedSetsFormAQuorum(t *testing.T) {
	inVolatileBubble(t, "vvdvd", func(t *testing.T, b volatileBed) {
		inner := testbed.MustCombine(t, quorum.Consensus(), b.stores(0, 1, 2)...)
		_, err := runTick(t, b.clientOf(append(b.stores(3, 4), inner)...), "1")
		wantVolatile(t, err, `"d", "a", "b"`)
	})
}

// Store b is down when the job starts, so nothing shows that a and b form a volatile quorum.
func TestRunningJobIsRecordedWithAWarningUnlessADurableStoreHasIt(t *testing.T) {
	for name, durableFails := range map[string]bool{"available": false, "unavailable": true} {
		t.Run(name, func(t *testing.T) {
			inVolatileBubble(t, "vvd", func(t *testing.T, b volatileBed) {
				b.Down(1)
				err := b.client(0, 1, 2).Once(t.Context(), "job", "1", func(context.Context, *quorum.Lease) error {
					b.Heal(1)
					b.Inject(storetest.Always(storetest.Latency(200*time.Millisecond)), 2)
					if durableFails {
						b.Down(2)
					}
					return nil
				})
				if warning := b.volatileWarning(); err != nil || (warning != nil) != durableFails {
					t.Errorf("Once = %v with the warning %v", err, warning)
				}
			})
		})
	}
}

func TestJobIsRecordedAlthoughItsStoreHasBecomeVolatile(t *testing.T) {
	inVolatileBubble(t, "d", func(t *testing.T, b volatileBed) {
		err := b.client(0).Once(t.Context(), "job", "1", func(context.Context, *quorum.Lease) error {
			b.volatile[0].Store(true)
			return nil
		})
		if wantVolatile(t, b.volatileWarning(), `"a"`); err != nil {
			t.Errorf("Once = %v", err)
		}
		b.volatile[0].Store(false)
		if ran, err := runTick(t, b.client(0), "1"); ran || err != nil {
			t.Errorf("the job ran again: %v, %v", ran, err)
		}
	})
}

// The lease expires, and a later holder's failed read leaves a newer version of the history in store c.
// Only a write under a new lease outranks that version.
func TestJobIsRecordedOnVolatileStoresUnderANewLease(t *testing.T) {
	inVolatileBubble(t, "ddd", func(t *testing.T, b volatileBed) {
		_ = b.client(0, 1, 2).Once(t.Context(), "job", "1", func(_ context.Context, lease *quorum.Lease) error {
			b.Down(0, 1, 2)
			time.Sleep(2 * time.Minute)
			r := b.Request("job#once")
			r.Keep = time.Hour
			later := fmt.Sprintf("%d 1 1 %d ", lease.Token()+1, time.Now().Add(r.Keep).Unix())
			if _, _, err := b.Memory[2].SwapValue(t.Context(), r, b.Entry(2, r.Key), later); err != nil {
				t.Error(err)
			}
			for i := range b.volatile {
				b.volatile[i].Store(true)
			}
			b.Heal(0, 1, 2)
			b.Inject(storetest.Always(storetest.Latency(time.Millisecond)), 0, 1)
			b.Inject(testbed.OnVerb(storetest.VerbValue, storetest.Latency(200*time.Millisecond)), 2)
			for range 2 {
				_ = testbed.Must(t, b.client(0, 1, 2), "job").Release(t.Context())
			}
			return nil
		})
		b.Heal(1, 2)
		b.Down(0)
		if done, err := b.client(0, 1, 2).Ticks(t.Context(), "job"); len(done) != 1 || err != nil {
			t.Errorf("Ticks = %q, %v", done, err)
		}
	})
}

func TestChangeMovesValuesOnlyToDurableStores(t *testing.T) {
	change := func(t *testing.T, b volatileBed) error {
		_, err := quorum.Change(t.Context(), b.client(0), b.client(1), quorum.ChangeDone)
		return err
	}
	for name, test := range map[string]struct {
		kinds             string
		hasTick, rejected bool
	}{
		"to a volatile set":   {"dv", true, true},
		"from a volatile set": {"vd", true, false},
		"only locks":          {"vv", false, false},
	} {
		t.Run(name, func(t *testing.T) {
			inVolatileBubble(t, test.kinds, func(t *testing.T, b volatileBed) {
				volatile, l := b.volatile[0].Swap(false), b.client(0)
				if err := l.Init(t.Context()); err != nil {
					t.Fatal(err)
				}
				if test.hasTick {
					_, _ = runTick(t, l, "1")
				}
				b.volatile[0].Store(volatile)
				err := change(t, b)
				if test.rejected {
					wantVolatile(t, err, `"b"`)
					b.volatile[1].Store(false)
					err = change(t, b)
				}
				if done, _ := b.client(1).Ticks(t.Context(), "job"); err != nil || (len(done) == 1) != test.hasTick {
					t.Errorf("Change = %v, and the new set has the ticks %q", err, done)
				}
			}, memstore.Forgetful())
		})
	}
}

func TestStatusReportsThatTheOnlyStoreMayHaveGoneBack(t *testing.T) {
	for name, jobs := range map[string]int{"with values": 1, "only locks": 0} {
		t.Run(name, func(t *testing.T) {
			testbed.InLossyBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
				b.RunJobs(jobs)
				b.Restart(true, 0)
				b.ShortLived(func(l *quorum.Locker) { _ = l.Check(t.Context()) }) // starts the quarantine
				time.Sleep(2 * time.Minute)
				b.Inject(testbed.OnVerb(storetest.VerbValue, storetest.Latency(time.Millisecond)), 0)
				s := b.Status()
				if reverted := !s.ValuesLostAt.IsZero() && !s.NoValuesFound; reverted != (jobs > 0) || s.Spare != 0 {
					t.Errorf("Inspect = %+v", s)
				}
				time.Sleep(25 * time.Hour)
				if at := b.Status().ValuesLostAt; !at.IsZero() {
					t.Errorf("ValuesLostAt = %v a day later", at)
				}
			})
		})
	}
}
