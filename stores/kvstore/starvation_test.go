package kvstore_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// serial serves one read at a time, in 5 ms.
type serial struct {
	kvstore.Driver
	busy chan struct{}
}

func (d serial) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	select {
	case d.busy <- struct{}{}:
		time.Sleep(5 * time.Millisecond)
		<-d.busy
	case <-ctx.Done():
	}
	return d.Driver.Get(ctx, keys...)
}

func TestPollsDoNotStarveARenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t)
		store := open(t, "a", serial{s.server, make(chan struct{}, 1)}, kvstore.Config{})
		holder := request("held")
		holder.Limit = time.Second
		_, err := store.Acquire(t.Context(), holder)
		check(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		var watches sync.WaitGroup
		defer watches.Wait()
		defer cancel()
		for i := range 500 {
			watches.Go(func() { _ = store.Watch(ctx, request(fmt.Sprint(i)), func(quorum.Wake) {}) })
		}
		synctest.Wait()
		_, err = store.Extend(t.Context(), holder)
		check(t, err)
	})
}

// narrow has few connections, for which requests wait in order.
type narrow struct {
	pooledPipeline
	connections chan struct{}
}

func (d narrow) Connections() int { return cap(d.connections) }

func (d narrow) use(ctx context.Context, f func() error) error {
	select {
	case d.connections <- struct{}{}:
		defer func() { <-d.connections }()
		return f()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d narrow) Get(ctx context.Context, keys ...string) (items []kvstore.Item, status kvstore.Status, err error) {
	err = d.use(ctx, func() (err error) { items, status, err = d.pooledPipeline.Get(ctx, keys...); return err })
	return items, status, err
}

func (d narrow) PutGet(ctx context.Context, key string, value []byte, expect string, keys ...string) (version string, items []kvstore.Item, status kvstore.Status, err error) {
	err = d.use(ctx, func() (err error) {
		version, items, status, err = d.pooledPipeline.PutGet(ctx, key, value, expect, keys...)
		return err
	})
	return version, items, status, err
}

func TestLookupsDoNotStarveOtherCallsOfASingleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := narrow{pooledPipeline{newPool(initialized(t), 70*ms, 70*ms, 0)}, make(chan struct{}, 1)}
		l := process(t, d, kvstore.Config{})
		lease, err := l.Acquire(t.Context(), "held")
		check(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		var load sync.WaitGroup
		defer load.Wait()
		defer cancel()
		for i := range 48 {
			load.Go(func() {
				for ctx.Err() == nil {
					_, _ = l.Lookup(ctx, fmt.Sprint(i))
				}
			})
		}
		time.Sleep(30 * time.Second)
		check(t, lease.Err())
		_, err = l.TryAcquire(ctx, "free")
		check(t, err)
		check(t, lease.Release(ctx))
	})
}
