//go:build linux

package pgstore_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"net"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestWaiterGetsASlotAlthoughItsPollsAreLost(t *testing.T) {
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

	// The slots of the lost batch become free. No other slot does.
	lossy := poolThatLosesPolls(t, func(batch []byte) {
		for key, lease := range held {
			if bytes.Contains(batch, hex.AppendEncode(nil, []byte(key))) {
				if err := lease.Release(ctx); err != nil {
					t.Errorf("Release of %s: %v", key, err)
				}
			}
		}
	})
	waiter := newLocker(lossy)
	slots, err := waiter.Slots("jobs", n)
	check("Slots", err)
	slot, err := slots.Acquire(ctx)
	check("Acquire", err)
	check("Release of the slot", slot.Release(ctx))

	check("Close", waiter.Close(ctx))
	await(t, "the lost batch to give up its connection", func() bool { return lossy.Stat().AcquiredConns() == 0 })
}

// poolThatLosesPolls returns a pool that never delivers its first batch of polls, and passes it to onLoss.
// It delivers a batch that also has an attempt, because that is never repeated, and Close must wait for it.
func poolThatLosesPolls(t *testing.T, onLoss func(batch []byte)) *pgxpool.Pool {
	t.Helper()
	onlyPolls := regexp.MustCompile(`\{queue(,queue)+\}`) // the argument p_waits of batch_v2
	var first sync.Once
	loses := func(message []byte) (lost bool) {
		if onlyPolls.Match(message) {
			first.Do(func() {
				lost = true
				onLoss(message)
			})
		}
		return lost
	}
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
		return lossyConn{c, loses}, nil
	}
	p, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

type lossyConn struct {
	net.Conn
	loses func(message []byte) bool
}

func (c lossyConn) Write(b []byte) (int, error) {
	if c.loses(b) {
		return len(b), nil
	}
	return c.Conn.Write(b)
}
