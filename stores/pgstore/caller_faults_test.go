//go:build linux

package pgstore_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/batch"
)

func TestLockedRowDoesNotDelayTheHandoverOfAnotherSlot(t *testing.T) {
	t.Parallel()
	s, schema, _ := fresh(t)
	admin := pool(t, shared(t).URL())
	earlier := newRequest("k#1", owner())
	mustAcquire(t, s, earlier)
	mustRelease(t, s, earlier)
	holdLocks(t, admin, "select from "+schema+".lock where name = 'k#1' for update")

	ctx, cancel := context.WithTimeout(batch.WithOrigin(t.Context(), batch.Origin{Caller: new(batch.Caller)}), 30*time.Second)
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
