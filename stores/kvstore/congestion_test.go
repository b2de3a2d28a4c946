package kvstore_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/batch"
	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// clientsOf returns Lockers that have each used the server once, with a round trip of about 1 ms.
func clientsOf(t *testing.T, server kvstore.Driver, n int) (all []*quorum.Locker) {
	for range n {
		own := ms*7/8 + rand.N(ms/4)
		l := process(t, pooledPipeline{newPool(server, own, own, 0)}, kvstore.Config{})
		check(t, l.Do(t.Context(), "first", nothing))
		all = append(all, l)
	}
	return all
}

//suite:test heavy
func TestBusySemaphoreLeavesTimeToReleaseItsSlots(t *testing.T) {
	for name, goroutines := range map[string]int{"one call per process": 1, "calls that share a Locker": 2} {
		synctest.Test(t, func(t *testing.T) {
			all := clientsOf(t, &rowLocked{Driver: initialized(t), each: 3 * ms}, 12)
			end := time.Now().Add(12 * time.Second)
			var grants, slow atomic.Int32
			together(t, goroutines*len(all), func(i int) error {
				for time.Now().Before(end) {
					slot, err := acquireSlot(t.Context(), all[i%len(all)], 3, quorum.Wait(10*time.Second))
					if err != nil {
						return fmt.Errorf("%s: a caller starved: %w", name, err)
					}
					grants.Add(1)
					time.Sleep(5 * ms)
					began := time.Now()
					if err := slot.Release(t.Context()); err != nil || time.Since(began) > 500*ms {
						slow.Add(1)
					}
				}
				return nil
			})
			t.Logf("%s: %d of %d releases failed or used half of their timeout", name, slow.Load(), grants.Load())
			if slow.Load() > grants.Load()/8 {
				t.Errorf("%s: too many releases were slow", name)
			}
		})
	}
}

// losing lets its next writes lose their conflicts, each after the given time.
type losing struct {
	kvstore.Driver
	losses []time.Duration
}

func (d *losing) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	if len(d.losses) == 0 {
		return d.Driver.Put(ctx, key, value, expect)
	}
	took := d.losses[0]
	d.losses = d.losses[1:]
	return "", sleep(ctx, took)
}

// losingClient returns a store that is ready to vote, and its driver.
func losingClient(t *testing.T) (*kvstore.Store, *losing) {
	d := &losing{Driver: memkv.New(time.Now)}
	store := open(t, "a", d, kvstore.Config{Clock: clock.Go()})
	store.StopCleaning()
	initStore(t, store)
	return store, d
}

// readLock returns a request for a shared lock with a timeout of one second.
func readLock(key string) quorum.Request {
	r := request(key)
	r.Mode, r.Limit = quorum.ModeShared, time.Second
	return r
}

// reportsCongestion acquires and releases a shared lock.
func reportsCongestion(t *testing.T, store *kvstore.Store, key string) bool {
	var congestion batch.Congestion
	r := readLock(key)
	_, err := store.Acquire(batch.WithCongestion(t.Context(), &congestion), r)
	check(t, err)
	check(t, store.Release(t.Context(), r))
	return congestion.IsReported()
}

func TestOnlyLengthyConflictsCountAsCongestion(t *testing.T) {
	for name, c := range map[string]struct {
		losses []time.Duration // the first is that of a guess
		want   bool
	}{
		"no conflict":            {nil, false},
		"a slow, wrong guess":    {[]time.Duration{100 * ms}, false},
		"brief conflicts":        {slices.Repeat([]time.Duration{5 * ms}, 6), false},
		"more brief conflicts":   {slices.Repeat([]time.Duration{5 * ms}, 7), true},
		"a single slow conflict": {[]time.Duration{0, 40 * ms}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			store, d := losingClient(t)
			d.losses = c.losses
			if got := reportsCongestion(t, store, "k"); got != c.want {
				t.Errorf("%s: congestion = %v, want %v", name, got, c.want)
			}
			if reportsCongestion(t, store, "other") {
				t.Errorf("%s: another key counts as congested", name)
			}
		})
	}
}

func TestCongestionOfAReleaseEndsWhileCallsKeepArriving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, d := losingClient(t)
		r := readLock("k")
		_, err := store.Acquire(t.Context(), r)
		check(t, err)
		d.losses = []time.Duration{40 * ms, 40 * ms}
		check(t, store.Release(t.Context(), r))
		for age := time.Duration(0); age < 12*time.Second; age += 100 * ms {
			if got, want := reportsCongestion(t, store, "k"), age < 10*time.Second; got != want {
				t.Fatalf("%v after the conflicts: congestion = %v, want %v", age, got, want)
			}
			time.Sleep(100 * ms)
		}
	})
}

func TestConflictsOfAnExclusiveLockAreNotCongestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, d := losingClient(t)
		r := readLock("k")
		r.Mode, d.losses = quorum.ModeExclusive, []time.Duration{40 * ms, 40 * ms}
		_, err := store.Acquire(t.Context(), r)
		check(t, err)
		if n := store.CongestionRecords(); n > 0 {
			t.Errorf("the store remembers %d congested keys, want none", n)
		}
	})
}

func TestStoreForgetsKeysThatAreNoLongerCongested(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, d := losingClient(t)
		congest := func(key string) {
			d.losses = []time.Duration{40 * ms, 40 * ms}
			_, err := store.Acquire(t.Context(), readLock(key))
			check(t, err)
		}
		for i := range kvstore.MaxCached + 1 {
			congest(fmt.Sprint(i))
		}
		if n := store.CongestionRecords(); n >= kvstore.MaxCached {
			t.Errorf("the store remembers %d congested keys, want only the recent ones", n)
		}
		if recent := fmt.Sprint(kvstore.MaxCached - 1); !reportsCongestion(t, store, recent) {
			t.Error("the store has forgotten a key that is still congested")
		}
	})
}
