package kvstore_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// blindWrites counts the writes of a lock that do not follow a read.
type blindWrites struct {
	kvstore.Driver
	read  atomic.Bool
	count atomic.Int32
}

func (d *blindWrites) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	d.read.Store(true)
	return d.Driver.Get(ctx, keys...)
}

func (d *blindWrites) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	if key == kvstore.LockKey("hot key") && !d.read.Swap(false) {
		d.count.Add(1)
	}
	return d.Driver.Put(ctx, key, value, expect)
}

func TestWaiterThatKeepsLosingReadsBeforeItWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, config := memkv.New(time.Now), kvstore.Config{}
		d := &blindWrites{Driver: outrun{server}}
		holder, waiter := open(t, "a", server, config), open(t, "a", d, config)
		initStore(t, holder)
		held, r := request("hot key"), request("hot key")
		held.TTL, held.MaxTTL, r.MaxTTL = time.Minute, time.Minute, time.Minute
		_, err := holder.Acquire(t.Context(), held)
		check(t, err)
		r.Owner.ID[0] = ^held.Owner.ID[0]
		r.Wait, r.Ticket, r.Keep, r.Claim = quorum.WaitQueue, 1, time.Minute, time.Second
		for i := range 8 {
			if i == 2 { // by now it has lost twice
				d.count.Store(0)
			}
			time.Sleep(time.Second)
			d.read.Store(false)
			if _, err = waiter.Acquire(t.Context(), r); quorum.OutcomeOf(err) != quorum.OutcomeContended {
				t.Fatalf("Acquire = %v, want contention", err)
			}
		}
		if n := d.count.Load(); n > 0 {
			t.Errorf("%d writes were based on a guess, want none", n)
		}
	})
}
