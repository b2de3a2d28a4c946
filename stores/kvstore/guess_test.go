package kvstore_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/stores/kvstore"
)

func TestEstimateAddsAtMost250ms(t *testing.T) {
	for _, rate := range []float64{0.99, 1.01} {
		for _, idle := range []time.Duration{0, 10 * time.Second, 20 * time.Second, 24 * time.Second, 4 * time.Minute} {
			synctest.Test(t, func(t *testing.T) {
				const ttl, latency = time.Minute, 20 * ms
				server := memkv.New(time.Now)
				observer := open(t, "a", server, kvstore.Config{})
				store := open(t, "a", pooledPipeline{newPool(server, latency, latency, 0)}, kvstore.Config{Clock: clock.Drift(clock.Go(), rate, 0)})
				initStore(t, store)
				_, err := store.Acquire(t.Context(), request("other"))
				check(t, err)
				time.Sleep(idle)
				r, requested := request("k"), time.Now()
				r.TTL, r.MaxTTL = ttl, ttl
				_, err = store.Acquire(t.Context(), r)
				check(t, err)
				r.MaxTTL = time.Hour // otherwise Inspect caps the expiry
				state, err := observer.Inspect(t.Context(), r)
				check(t, err)
				if left := state.Holders[0].Left; left > ttl+250*ms || left < ttl-time.Since(requested) {
					t.Errorf("rate %v, idle for %v: a vote with a TTL of %v has %v left", rate, idle, ttl, left)
				}
			})
		}
	}
}

// lateReads delays the responses to reads.
type lateReads struct {
	kvstore.Driver
	delay atomic.Int64
}

func (d *lateReads) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	defer time.Sleep(time.Duration(d.delay.Load()))
	return d.Driver.Get(ctx, keys...)
}

func TestVoteExpiresDuringALateResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		driver := &lateReads{Driver: memkv.New(time.Now)}
		store := open(t, "a", driver, kvstore.Config{})
		initStore(t, store)
		r := request("k")
		r.TTL = time.Second
		_, err := store.Acquire(t.Context(), r)
		check(t, err)

		time.Sleep(900 * ms)
		driver.delay.Store(int64(200 * ms))
		_, err = store.ReadStep(t.Context(), request(""))
		check(t, err)
		driver.delay.Store(0)
		if _, err := store.Extend(t.Context(), r); quorum.OutcomeOf(err) != quorum.OutcomeNotHeld {
			t.Errorf("Extend of an expired vote = %v, want OutcomeNotHeld", err)
		}
	})
}
