//go:build linux

package pgstore_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/batch"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestLockedRowDoesNotDelayTheHandoverOfAnotherSlot(t *testing.T) {
	t.Parallel()
	s, schema, _ := fresh(t)
	passLockedRow(t, s, schema, batch.Origin{Caller: new(batch.Caller)})
}

func TestWaiterWithAnIdleConnectionPassesALockedRowBeforeItIsOverdue(t *testing.T) {
	t.Parallel()
	_, schema, _ := fresh(t)
	p := pool(t, shared(t).URL())
	openTwo := func(*pgxpool.Conn) error { return p.Ping(t.Context()) }
	if err := p.AcquireFunc(t.Context(), openTwo); err != nil {
		t.Fatal(err)
	}
	waiter := batch.Origin{Caller: new(batch.Caller), WaitEnded: t.Context().Done(), RoundTrip: time.Hour}
	passLockedRow(t, store(t, p, pgstore.Schema(schema)), schema, waiter)
}

// passLockedRow acquires and releases a slot while the same caller's request for another waits for its row.
func passLockedRow(t *testing.T, s *pgstore.Store, schema string, origin batch.Origin) {
	t.Helper()
	admin := pool(t, shared(t).URL())
	earlier := newRequest("k#1", owner())
	mustAcquire(t, s, earlier)
	mustRelease(t, s, earlier)
	holdLocks(t, admin, "select from "+schema+".lock where name = 'k#1' for update")

	ctx, cancel := context.WithTimeout(batch.WithOrigin(t.Context(), origin), 30*time.Second)
	var blocked sync.WaitGroup
	defer func() { cancel(); blocked.Wait() }()
	locked, free := newRequest("k#1", owner()), newRequest("k#2", owner())
	locked.Limit, free.Limit = time.Hour, time.Hour // a delay that depends on the timeout outlasts ctx
	blocked.Go(func() { _, _ = s.Acquire(ctx, locked) })
	await(t, "the request to wait for the row", func() bool {
		return one[bool](t, admin, "select exists (select from pg_locks where locktype = 'tuple' and relation = '"+schema+".lock'::regclass)")
	})
	blocked.Go(func() { _ = s.Release(ctx, locked) })

	if _, err := s.Acquire(ctx, free); err != nil {
		t.Fatalf("Acquire of a slot whose row is not locked = %v", err)
	}
	if err := s.Release(ctx, free); err != nil {
		t.Errorf("Release of that slot = %v", err)
	}
}

// An unknown outcome would need a release, for which Close would wait in vain.
func TestCallersRequestsThatGetNoConnectionAreUndelivered(t *testing.T) {
	t.Parallel()
	frozen := testserver.NewProxy(t, shared(t).Addr)
	frozen.Silence()
	defer frozen.Resume()
	s, err := pgstore.New("a", pool(t, "postgres://postgres@"+frozen.Addr+"/postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	keys := []string{"k#1", "k#2", "k#3", "k#4"}
	origin := batch.Origin{Caller: new(batch.Caller), Wave: batch.NewWave(keys...)}
	var all sync.WaitGroup
	for _, key := range keys {
		all.Go(func() {
			r := newRequest(key, owner())
			r.Limit = 2 * time.Second
			ctx, cancel := context.WithTimeout(batch.WithOrigin(t.Context(), origin), r.Limit)
			defer cancel()
			_, err := s.Acquire(ctx, r)
			if quorum.OutcomeOf(err) != quorum.OutcomeUndelivered || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Acquire of %s = %v, want a timeout that is undelivered", key, err)
			}
		})
	}
	all.Wait()
}
