package kvstore_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/batch"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// useSemaphore sends a request as a semaphore does.
func useSemaphore(t *testing.T, store *kvstore.Store) error {
	slot := request("k#1")
	slot.Limit = time.Second // leaves time to share a connection
	ctx, cancel := context.WithTimeout(t.Context(), slot.Limit)
	defer cancel()
	_, err := store.Acquire(batch.WithOrigin(ctx, batch.Origin{Caller: new(batch.Caller)}), slot)
	return err
}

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
		check(t, useSemaphore(t, store))
		cycle("after", true)
		time.Sleep(9 * time.Minute)
		cycle("within the lifetime", true)
		time.Sleep(time.Minute)
		cycle("after the lifetime", false)
	})
}

// stuckPool lets each read wait until its timeout, after it has reported any rejected login.
type stuckPool struct {
	pooledPipeline
	rejectsLogins atomic.Bool
}

func (*stuckPool) Connections() int { return 1 }

func (p *stuckPool) Get(ctx context.Context, _ ...string) ([]kvstore.Item, kvstore.Status, error) {
	if p.rejectsLogins.Load() {
		kvstore.NoteFailedDial(ctx, fs.ErrPermission)
	}
	<-ctx.Done()
	return nil, kvstore.Status{}, ctx.Err()
}

func TestTimeoutInTheQueueNamesOnlyADialThatFailedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		driver := &stuckPool{pooledPipeline: pooledPipeline{newPool(s.server, ms, ms, 0)}}
		store := s.client(driver)
		_ = useSemaphore(t, store) // times out
		for _, rejects := range []bool{true, false} {
			driver.rejectsLogins.Store(rejects)
			time.Sleep(time.Second)
			errs := make([]error, 20)
			var releases sync.WaitGroup
			for i := range errs {
				releases.Go(func() { // exits with ctx
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					errs[i] = store.Release(ctx, request(fmt.Sprint("k", i)))
				})
			}
			releases.Wait()
			err := errors.Join(errs...)
			if named := strings.Contains(err.Error(), fs.ErrPermission.Error()); named != rejects {
				t.Errorf("logins are rejected: %v; the releases returned:\n%v", rejects, err)
			}
			if errors.Is(err, fs.ErrPermission) { // Check and Init would take that for the server's response
				t.Error("a request that was never sent counts as denied")
			}
		}
	})
}
