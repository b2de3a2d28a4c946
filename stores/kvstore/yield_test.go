package kvstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/soak"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// rowLocked executes one write at a time, as a busy InnoDB does for one row. A write takes its time even
// if its condition fails or its caller has given up.
type rowLocked struct {
	kvstore.Driver
	each time.Duration

	mu   sync.Mutex
	free time.Time
}

func (d *rowLocked) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	d.mu.Lock()
	wait := max(time.Until(d.free), 0) + d.each
	d.free = time.Now().Add(wait)
	d.mu.Unlock()
	if err := sleep(ctx, wait); err != nil {
		return "", err
	}
	return d.Driver.Put(ctx, key, value, expect)
}

//suite:test heavy
func TestWaitersBehindARowLockLetTheHolderRelease(t *testing.T) {
	for _, each := range soak.OneOf(0, 10*ms, 5*ms, 2*ms) {
		synctest.Test(t, func(t *testing.T) {
			b := backends[0]
			server, began := &rowLocked{Driver: b.deploy(t), each: each}, time.Now()
			var mu sync.Mutex
			var slowest time.Duration
			together(t, 64, func(int) error {
				lease, err := b.start(t, server, nil).Acquire(t.Context(), "k", quorum.Wait(30*time.Second))
				if err != nil {
					return err
				}
				time.Sleep(ms)
				released := time.Now()
				err = lease.Release(t.Context())
				mu.Lock()
				defer mu.Unlock()
				slowest = max(slowest, time.Since(released))
				return err
			})
			t.Logf("%v per write: all were served after %v; the slowest release took %v", each, time.Since(began), slowest)
		})
	}
}

// outrun lets every write to a lock whose key contains "hot key" lose its conflict.
type outrun struct{ kvstore.Driver }

func (outrun) Connections() int { return 1 }

func (d outrun) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	if bytes.Contains(value, []byte("hot key")) {
		return "", sleep(ctx, 20*ms)
	}
	return d.Driver.Put(ctx, key, value, expect)
}

func TestWaitersThatYieldDoNotDelayOtherCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := backends[0]
		server := b.deploy(t)
		holder, l := b.start(t, server, nil), process(t, outrun{server}, b.config, quorum.CallLimit(8*time.Second))
		ctx, cancel := context.WithCancel(t.Context())
		var waiters sync.WaitGroup
		defer waiters.Wait()
		defer cancel()
		for i := range 6 {
			key := fmt.Sprint("hot key", i)
			lease, err := holder.TryAcquire(t.Context(), key)
			check(t, err)
			defer lease.Release(t.Context())
			waiters.Go(func() { _, _ = l.Acquire(ctx, key, quorum.Wait(time.Minute)) }) // exits with ctx
		}
		for range 18 { // ends before a waiter's call times out
			time.Sleep(330 * ms)
			began := time.Now()
			lease, err := l.TryAcquire(ctx, "free")
			check(t, err)
			if took := time.Since(began); took > 250*ms {
				t.Errorf("a free lock took %v of virtual time", took)
			}
			check(t, lease.Release(ctx))
			if _, err = l.TryAcquire(ctx, "hot key0"); !errors.Is(err, quorum.ErrHeld) {
				t.Errorf("TryAcquire of a key for which the client waits = %v, want ErrHeld", err)
			}
		}
	})
}
