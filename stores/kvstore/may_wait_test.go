package kvstore_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/batch"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// waitRecorder records whether the latest write may wait for a connection.
type waitRecorder struct {
	pooledPipeline
	mayWait atomic.Bool
}

func (w *waitRecorder) Connections() int { return 16 }

func (w *waitRecorder) PutGet(ctx context.Context, key string, value []byte, expect string, keys ...string) (string, []kvstore.Item, kvstore.Status, error) {
	w.mayWait.Store(kvstore.MayWait(ctx, 10*time.Minute))
	return w.pooledPipeline.PutGet(ctx, key, value, expect, keys...)
}

func (w *waitRecorder) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	w.mayWait.Store(kvstore.MayWait(ctx, 10*time.Minute))
	return w.pooledPipeline.Put(ctx, key, value, expect)
}

func TestOnlyHoldersMayWaitForAConnectionAndOnlyAfterASemaphore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		driver := &waitRecorder{pooledPipeline: pooledPipeline{newPool(s.server, ms, ms, 0)}}
		store := s.client(driver)
		cycle := func(key string, want bool) {
			t.Helper()
			r := request(key)
			_, err := store.Acquire(t.Context(), r)
			check(t, err)
			acquisition := driver.mayWait.Load()
			check(t, store.Release(t.Context(), r))
			if release := driver.mayWait.Load(); acquisition || release != want {
				t.Errorf("%s: MayWait is %v for the acquisition and %v for the release", key, acquisition, release)
			}
		}
		cycle("before", false)
		slot := request("k#1")
		slot.Limit = time.Second // leaves time to share a connection
		_, err := store.Acquire(batch.WithOrigin(t.Context(), batch.Origin{Caller: new(batch.Caller)}), slot)
		check(t, err)
		cycle("after", true)
		time.Sleep(9 * time.Minute)
		cycle("within the lifetime", true)
		time.Sleep(time.Minute)
		cycle("after the lifetime", false)
	})
}
