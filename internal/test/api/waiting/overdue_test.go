package waiting_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
)

const observedTTL = 15 * time.Second

// observingStore is a store with [quorum.Limits.Observe] as a new client sees it. Each of keys has another
// owner's vote, which ends once this client has seen it unchanged for observedTTL.
type observingStore struct {
	*memstore.Store
	keys       []string
	onTime     bool          // the votes are not overdue
	renewEvery time.Duration // zero if the owner has crashed
	latency    time.Duration

	seen sync.Map // of key and renewal, to the time of its first observation
}

func (s *observingStore) Limits() quorum.Limits {
	limits := s.Store.Limits()
	limits.Observe, limits.Queues, limits.Lingers = time.Second, false, false
	return limits
}

func (s *observingStore) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	time.Sleep(s.latency)
	beat := r.Key
	if s.renewEvery > 0 {
		beat += time.Now().Truncate(s.renewEvery).String()
	}
	since, _ := s.seen.LoadOrStore(beat, time.Now())
	if left := observedTTL - time.Since(since.(time.Time)); left > 0 && slices.Contains(s.keys, r.Key) {
		return quorum.Grant{}, &quorum.RefusedError{Outcome: quorum.OutcomeContended, Label: "other", Left: left, Clean: true, Overdue: !s.onTime}
	}
	return s.Store.Acquire(ctx, r)
}

// observingSet returns a set of n stores, which configure can modify.
func observingSet(t *testing.T, prefix string, n int, configure func(i int, s *observingStore)) *quorum.CombinedStore {
	var members []quorum.Store
	for i := range n {
		s := &observingStore{Store: memstore.New(fmt.Sprint(prefix, i), memstore.WithClock(clock.Go())), keys: []string{"k", "l", "k#1", "k#2"}}
		configure(i, s)
		members = append(members, s)
	}
	return testbed.MustCombine(t, quorum.Consensus(), members...)
}

func crashedOwner(int, *observingStore) {}

func TestLimitedWaitOutlastsOverdueVotes(t *testing.T) {
	sets := map[string]func(*testing.T) *quorum.CombinedStore{
		"one store":    func(t *testing.T) *quorum.CombinedStore { return observingSet(t, "a", 1, crashedOwner) },
		"three stores": func(t *testing.T) *quorum.CombinedStore { return observingSet(t, "a", 3, crashedOwner) },
		"slow store": func(t *testing.T) *quorum.CombinedStore {
			return observingSet(t, "a", 1, func(_ int, s *observingStore) { s.latency = 130 * time.Millisecond })
		},
		"nested sets": func(t *testing.T) *quorum.CombinedStore {
			return testbed.MustCombine(t, quorum.Consensus(), observingSet(t, "a", 3, crashedOwner), observingSet(t, "b", 3, crashedOwner))
		},
	}
	calls := map[string]func(context.Context, *quorum.Locker) error{
		"Acquire": func(ctx context.Context, l *quorum.Locker) error { _, err := l.Acquire(ctx, "k"); return err },
		"AcquireAll": func(ctx context.Context, l *quorum.Locker) error {
			_, err := l.AcquireAll(ctx, []string{"k", "l"})
			return err
		},
		"Once": func(ctx context.Context, l *quorum.Locker) error {
			return l.Once(ctx, "k", "1", func(context.Context, *quorum.Lease) error { return nil })
		},
		"Slots": func(ctx context.Context, l *quorum.Locker) error {
			slots, err := l.Slots("k", 2)
			if err == nil {
				_, err = slots.Acquire(ctx)
			}
			return err
		},
	}
	for setName, set := range sets {
		for callName, call := range calls {
			for _, wait := range []time.Duration{0, 600 * time.Millisecond, time.Second, observedTTL} {
				t.Run(fmt.Sprint(setName, "/", callName, "/", wait), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						b := &testbed.Bed{T: t, Set: set(t)}
						if err := call(t.Context(), b.Locker(quorum.Wait(wait))); err != nil {
							t.Error(err)
						}
						if failed := b.EventsOf(quorum.EventFailed); len(failed) > 0 {
							t.Errorf("a successful call has reported %d failures", len(failed))
						}
					})
				})
			}
		}
	}
}

func TestSingleAttemptDoesNotOutlastALiveHolder(t *testing.T) {
	const renewEvery = observedTTL / 3
	for name, c := range map[string]struct {
		configure func(int, *observingStore)
		deadline  time.Duration
		longest   time.Duration
	}{
		"on time":                 {func(_ int, s *observingStore) { s.onTime = true }, time.Hour, 0},
		"overdue in one store":    {func(i int, s *observingStore) { s.onTime = i > 0 }, time.Hour, 100 * time.Millisecond},
		"with a clock behind":     {func(_ int, s *observingStore) { s.renewEvery = renewEvery }, time.Hour, renewEvery + 2*time.Second},
		"beyond an early timeout": {crashedOwner, observedTTL / 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for _, key := range []string{"k", "l", "k#1", "k#2"} { // which query the stores in different orders
					b := &testbed.Bed{T: t, Set: observingSet(t, "a", 3, c.configure)}
					ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
					began := time.Now()
					_, err := b.Locker().TryAcquire(ctx, key)
					cancel()
					testbed.Within(t, "the attempt", time.Since(began), 0, c.longest)
					synctest.Wait() // events are delivered asynchronously
					if failed := b.EventsOf(quorum.EventFailed); !errors.Is(err, quorum.ErrHeld) || len(failed) != 1 {
						t.Errorf("TryAcquire = %v with %d failure events, want ErrHeld and one event", err, len(failed))
					}
				}
			})
		})
	}
}
