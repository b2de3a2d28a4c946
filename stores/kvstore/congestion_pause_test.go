package kvstore_test

import (
	"context"
	"fmt"
	"sync"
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

// eachRowLocked is like rowLocked, but executes the writes to different items concurrently.
type eachRowLocked struct {
	kvstore.Driver
	each time.Duration
	rows sync.Map
}

func (d *eachRowLocked) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	row, _ := d.rows.LoadOrStore(key, &rowLocked{Driver: d.Driver, each: d.each})
	return row.(*rowLocked).Put(ctx, key, value, expect)
}

//suite:test heavy
func TestOverloadedSemaphoreRecoversWhileCallsKeepArriving(t *testing.T) {
	for range 3 { // without a pause, about a third of the runs recover by chance
		overloadSemaphore(t)
	}
}

// overloadSemaphore starts many processes at once, so that they pile up at the count lock.
func overloadSemaphore(t *testing.T) {
	const enough = 100 // consecutive releases without a long delay
	synctest.Test(t, func(t *testing.T) {
		all := remoteClients(t, &eachRowLocked{Driver: initialized(t), each: 3 * ms}, 16, ms, true)
		start := time.Now()
		var prompt atomic.Int32
		var recovered atomic.Bool
		together(t, len(all), func(i int) error {
			for !recovered.Load() && time.Since(start) < time.Minute {
				slot, err := acquireSlot(t.Context(), all[i], 3, quorum.Wait(time.Minute))
				if err != nil {
					return fmt.Errorf("a caller starved: %w", err)
				}
				time.Sleep(5 * ms)
				began := time.Now()
				if err := slot.Release(t.Context()); err != nil || time.Since(began) > 200*ms {
					prompt.Store(0)
				} else if prompt.Add(1) == enough {
					recovered.Store(true)
				}
			}
			return nil
		})
		t.Logf("the calls ended after %v", time.Since(start))
		if !recovered.Load() {
			t.Error("releases keep failing or waiting for the count lock")
		}
	})
}

// losingAfter lets one write lose its conflict for each delay.
type losingAfter struct {
	kvstore.Driver
	delays chan time.Duration
}

func (d *losingAfter) lose(delays []time.Duration) {
	for _, delay := range delays {
		d.delays <- delay
	}
}

func (d *losingAfter) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	select {
	case delay := <-d.delays:
		return "", sleep(ctx, delay)
	default:
		return d.Driver.Put(ctx, key, value, expect)
	}
}

func TestReleaseThatKeepsLosingAsksTheNextCallerToPause(t *testing.T) {
	threeLosses := []time.Duration{ms, 3 * ms, 3 * ms, 3 * ms} // the first is that of a guess
	for name, c := range map[string]struct {
		acquire, release []time.Duration
		idle, want       time.Duration
	}{
		"three lost races":   {release: threeLosses, want: 6 * ms},
		"two lost races":     {release: threeLosses[:3]},
		"a burst of callers": {acquire: threeLosses},
		"a later caller":     {release: threeLosses, idle: time.Second},
		"a write that hangs": {release: []time.Duration{ms, 4 * ms, 3 * ms, 80 * ms}, want: 6 * ms},
		"a slow server":      {release: []time.Duration{ms, 80 * ms, 80 * ms, 80 * ms}, want: 100 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &losingAfter{Driver: memkv.New(time.Now), delays: make(chan time.Duration, len(threeLosses))}
			store := open(t, "a", d, kvstore.Config{Clock: clock.Go()})
			store.StopCleaning()
			initStore(t, store)
			use := func(acquire, release []time.Duration) time.Duration {
				var congestion batch.Congestion
				r := readLock("k")
				d.lose(acquire)
				_, err := store.Acquire(batch.WithCongestion(t.Context(), &congestion), r)
				check(t, err)
				d.lose(release)
				check(t, store.Release(t.Context(), r))
				return congestion.Pause()
			}
			first := use(c.acquire, c.release)
			time.Sleep(c.idle)
			got := [...]time.Duration{first, use(nil, nil), use(nil, nil)}
			if want := [...]time.Duration{0, c.want, 0}; got != want {
				t.Errorf("%s: three callers got the pauses %v, want %v", name, got, want)
			}
		})
	}
}
