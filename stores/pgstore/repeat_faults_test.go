//go:build linux

package pgstore_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestWaiterGetsASlotWhileItsBatchIsDelayedAndLeavesNoVote(t *testing.T) {
	t.Parallel()
	const n = 8
	const callLimit = 2 * time.Minute
	schema, admin := newSchema(), pool(t, shared(t).URL())
	ctx, cancel := context.WithTimeout(t.Context(), callLimit/2) // a waiter that relies on the batch's timeout fails
	defer cancel()
	check := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	newLocker := func(p *pgxpool.Pool) *quorum.Locker {
		l, err := quorum.New(store(t, p, pgstore.Schema(schema)), quorum.TTL(time.Hour), quorum.MaxTTL(time.Hour), quorum.CallLimit(callLimit))
		check("New", err)
		t.Cleanup(func() { _ = l.Close(context.Background()) })
		return l
	}
	holder := newLocker(admin)
	check("Init", holder.Init(ctx))
	held := map[string]*quorum.Lease{}
	for i := range n {
		key := fmt.Sprint("jobs#", i+1)
		lease, err := holder.TryAcquire(ctx, key)
		check("TryAcquire of "+key, err)
		held[key] = lease
	}

	// The slots of the delayed batch become free before the server sees either copy. No other slot does.
	var freed []string
	delay := newBatchDelay(t, func(batch []byte) {
		for key, lease := range held {
			if bytes.Contains(batch, hex.AppendEncode(nil, []byte(key))) {
				freed = append(freed, key)
				if err := lease.Release(ctx); err != nil {
					t.Errorf("Release of %s: %v", key, err)
				}
			}
		}
	})
	defer delay.end()
	waiter := newLocker(delay.pool)
	slots, err := waiter.Slots("jobs", n)
	check("Slots", err)
	slot, err := slots.Acquire(ctx)
	check("Acquire while the batch is delayed", err)
	check("Release of the slot", slot.Release(ctx))

	delay.end()
	await(t, "the response to the delayed batch", delay.responded.Load)
	check("Close", waiter.Close(ctx))
	for _, key := range freed {
		if one[bool](t, admin, "select coalesce(cardinality(owners), 0) > 0 from "+schema+".lock where name = $1", []byte(key)) {
			t.Errorf("the delayed batch left a vote for %s", key)
		}
	}
}

// batchDelay delays the first batch of queued acquisitions on the connections of pool, until end is called.
type batchDelay struct {
	pool      *pgxpool.Pool
	end       func()
	responded atomic.Bool // the server has responded to the delayed batch

	first   sync.Once
	onDelay func(batch []byte) // returns before any such batch is sent
	ended   <-chan struct{}
}

func newBatchDelay(t *testing.T, onDelay func(batch []byte)) *batchDelay {
	t.Helper()
	delaying, end := context.WithCancel(t.Context())
	d := &batchDelay{end: end, ended: delaying.Done(), onDelay: onDelay}
	config, err := pgxpool.ParseConfig(shared(t).URL())
	if err != nil {
		t.Fatal(err)
	}
	config.MinConns, config.MaxConns = 4, 4 // a batch is repeated only if there is a spare connection
	config.ConnConfig.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &batchDelayConn{Conn: c, delay: d}, nil
	}
	if d.pool, err = pgxpool.NewWithConfig(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.pool.Close)
	return d
}

type batchDelayConn struct {
	net.Conn
	delay    *batchDelay
	sentLate atomic.Bool
}

func (c *batchDelayConn) Write(b []byte) (int, error) {
	isFirst := false
	if bytes.Contains(b, []byte("take,take")) { // in the argument p_waits of batch_v2
		c.delay.first.Do(func() {
			isFirst = true
			c.delay.onDelay(b)
		})
	}
	if isFirst {
		<-c.delay.ended
		c.sentLate.Store(true)
	}
	return c.Conn.Write(b)
}

func (c *batchDelayConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && c.sentLate.Load() {
		c.delay.responded.Store(true)
	}
	return n, err
}
