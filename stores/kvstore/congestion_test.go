package kvstore_test

import (
	"context"
	"errors"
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
	"github.com/quorumlock/quorum/storetest"
)

//suite:test heavy
func TestBusySemaphoreLeavesTimeToReleaseItsSlots(t *testing.T) {
	for name, goroutines := range map[string]int{"one call per process": 1, "calls that share a Locker": 2} {
		synctest.Test(t, func(t *testing.T) {
			all := remoteClients(t, &rowLocked{Driver: initialized(t), each: 3 * ms}, 11, ms, true)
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

//suite:test heavy
func TestShortWaitsForACongestedSemaphoreAreNotOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all, end := remoteClients(t, initialized(t), 20, ms, true), time.Now().Add(5*time.Second)
		var calls, expired atomic.Int32
		together(t, len(all), func(i int) error {
			for ; time.Now().Before(end); time.Sleep(rand.N(40 * ms)) {
				calls.Add(1)
				slot, err := acquireSlot(t.Context(), all[i], 3, quorum.Wait(300*ms))
				if errors.Is(err, quorum.ErrHeld) {
					expired.Add(1)
					continue
				} else if err != nil {
					return err
				}
				time.Sleep(15*ms + rand.N(30*ms))
				if err := slot.Release(t.Context()); err != nil {
					return err
				}
			}
			return nil
		})
		t.Logf("%d of %d waits expired", expired.Load(), calls.Load())
		if expired.Load() > calls.Load()/16 {
			t.Error("too many calls were overtaken, although the queue is shorter than their wait")
		}
	})
}

//suite:test heavy
func TestCongestedSemaphoreClearsABacklogWhileCallsKeepArriving(t *testing.T) {
	const roundTrip, backlog, interval, arrivals = 2 * ms, 60, 11 * ms, 1000
	synctest.Test(t, func(t *testing.T) {
		server := initialized(t)
		var all [2]*quorum.Locker
		for i := range all {
			all[i], _ = sqlClient(t, server, roundTrip+time.Duration(i)*roundTrip/20)
		}
		waits := make([]time.Duration, backlog+arrivals)
		together(t, len(waits), func(i int) error {
			time.Sleep(time.Duration(max(i-backlog, 0))*interval + rand.N(interval))
			began := time.Now()
			slot, err := acquireSlot(t.Context(), all[rand.N(len(all))], 16, quorum.Wait(time.Minute))
			if err != nil {
				return err
			}
			waits[i] = time.Since(began)
			time.Sleep(50 * ms)
			return slot.Release(t.Context())
		})
		last := slices.Sorted(slices.Values(waits[len(waits)-100:]))
		t.Logf("the last calls waited %v", last[len(last)/2])
		if last[len(last)/2] > backlog*interval/2 {
			t.Error("the backlog remains, although most slots are free")
		}
	})
}

// losing lets the given number of writes lose their conflicts.
type losing struct {
	kvstore.Driver
	losses atomic.Int32
}

func (d *losing) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	if d.losses.Add(-1) < 0 {
		return d.Driver.Put(ctx, key, value, expect)
	}
	return "", sleep(ctx, ms)
}

// losingClient returns a store that is ready to vote, and its driver.
func losingClient(t *testing.T) (*kvstore.Store, *losing) {
	d := &losing{Driver: memkv.New(time.Now)}
	store := open(t, "a", d, kvstore.Config{Clock: clock.Go()})
	store.StopCleaning()
	initStore(t, store)
	return store, d
}

func readLock(key string) quorum.Request {
	r := request(key)
	r.Mode = quorum.ModeShared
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

func TestConflictMarksASharedLockAsCongested(t *testing.T) {
	for name, c := range map[string]struct {
		losses int32 // the first is that of a guess
		want   bool
	}{
		"no conflict":   {0, false},
		"a wrong guess": {1, false},
		"one conflict":  {2, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			store, d := losingClient(t)
			d.losses.Store(c.losses)
			if got := reportsCongestion(t, store, "k"); got != c.want {
				t.Errorf("%s: congestion = %v, want %v", name, got, c.want)
			}
			if reportsCongestion(t, store, "other") {
				t.Errorf("%s: another key counts as congested", name)
			}
		})
	}
}

// A client that writes without pause wins every repeated attempt, while the others time out.
func TestWrongGuessAfterARecentWriteIsCongestion(t *testing.T) {
	for pause, want := range map[time.Duration]bool{0: true, 2 * ms: true, 50 * ms: false} {
		synctest.Test(t, func(t *testing.T) {
			d := &losing{Driver: memkv.New(time.Now)}
			store := open(t, "a", newPool(d, ms, ms, 0), kvstore.Config{Clock: clock.Go()})
			initStore(t, store)
			reportsCongestion(t, store, "k")
			time.Sleep(pause)
			d.losses.Store(1)
			if got := reportsCongestion(t, store, "k"); got != want {
				t.Errorf("%v after the last write: congestion = %v, want %v", pause, got, want)
			}
		})
	}
}

// Its concurrent reads can return after a later write, and leave an outdated version in the cache.
func TestOnlyClientFindsNoCongestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := open(t, "s0", pooledPipeline{newPool(initialized(t), 3*ms, ms, 0)}, kvstore.Config{Clock: clock.Go()})
		l, _ := storetest.NewProcess(t, []quorum.Store{store})
		together(t, 8, func(int) error {
			for range 20 {
				time.Sleep(rand.N(5 * ms))
				slot, err := acquireSlot(t.Context(), l, 8)
				if err != nil {
					return err
				}
				if err := slot.Release(t.Context()); err != nil {
					return err
				}
			}
			return nil
		})
		if n := store.CongestionRecords(); n > 0 {
			t.Errorf("the store remembers %d congested keys, want none", n)
		}
	})
}

// unanswered applies the next write, and then fails it.
type unanswered struct {
	kvstore.Driver
	armed atomic.Bool
}

func (d *unanswered) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	version, err := d.Driver.Put(ctx, key, value, expect)
	if d.armed.Swap(false) {
		return "", errors.New("connection reset")
	}
	return version, err
}

func TestConflictWithTheClientsOwnFailedWriteIsNotCongestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &unanswered{Driver: memkv.New(time.Now)}
		store := open(t, "a", newPool(d, ms, ms, 0), kvstore.Config{Clock: clock.Go()})
		initStore(t, store)
		reportsCongestion(t, store, "k")
		d.armed.Store(true)
		if _, err := store.Acquire(t.Context(), readLock("k")); err == nil {
			t.Fatal("the write did not fail")
		}
		if reportsCongestion(t, store, "k") {
			t.Error("the store reports congestion, although it is the only client")
		}
	})
}

func TestCongestionIsReportedThroughAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &losing{Driver: memkv.New(time.Now)}
		l := locker(t, memkv.New(time.Now), d)
		for _, losses := range []int32{0, 2} {
			var congestion batch.Congestion
			d.losses.Store(losses)
			check(t, l.Do(batch.WithCongestion(t.Context(), &congestion), "k", nothing, quorum.Shared()))
			if got := congestion.IsReported(); got != (losses > 0) {
				t.Errorf("%d lost writes: congestion = %v", losses, got)
			}
		}
	})
}

func TestCongestionOfAReleaseEndsWhileCallsKeepArriving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, d := losingClient(t)
		r := readLock("k")
		_, err := store.Acquire(t.Context(), r)
		check(t, err)
		d.losses.Store(2)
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
		r.Mode = quorum.ModeExclusive
		d.losses.Store(2)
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
			d.losses.Store(2)
			_, err := store.Acquire(t.Context(), readLock(key))
			check(t, err)
		}
		for i := range kvstore.MaxCached + 1 {
			congest(fmt.Sprint(i))
			time.Sleep(10 * ms)
		}
		if n := store.CongestionRecords(); n >= kvstore.MaxCached {
			t.Errorf("the store remembers %d congested keys, want only the recent ones", n)
		}
		if recent := fmt.Sprint(kvstore.MaxCached - 1); !reportsCongestion(t, store, recent) {
			t.Error("the store has forgotten a key that is still congested")
		}
	})
}
