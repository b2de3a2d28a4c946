//go:build linux

package pgstore_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// The application selects another database in a hook, and resets its pool. A new process uses only that database.
func TestSwitchOfDatabasesLeavesOneHolder(t *testing.T) {
	const ttl = 6 * time.Second
	for _, name := range []string{"idle", "login_fails", "no_renewal"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, admin := t.Context(), pool(t, shared(t).URL())
			before, after := name+"_before", name+"_after"
			run(t, admin, "create database "+before)
			run(t, admin, "create database "+after)
			process := func(hook func(*pgx.ConnConfig)) (*quorum.Locker, *pgxpool.Pool) {
				config := admin.Config()
				config.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error { hook(c); return nil }
				p, err := pgxpool.NewWithConfig(ctx, config)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(p.Close)
				l, err := quorum.New(store(t, p, pgstore.Schema("locks")), quorum.TTL(ttl), quorum.MaxTTL(ttl), quorum.CallLimit(time.Second))
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = l.Close(context.Background()) })
				return l, p
			}
			var switched atomic.Bool
			old, app := process(func(c *pgx.ConnConfig) {
				if c.Database = before; switched.Load() {
					if c.Database = after; name == "login_fails" {
						c.User = "not_created_yet"
					}
				}
			})
			if err := old.Init(ctx); err != nil {
				t.Fatal(err)
			}
			time.Sleep(ttl/2 + 500*time.Millisecond) // the next call checks the address
			warmup, err := old.Acquire(ctx, "other")
			if err != nil {
				t.Fatal(err)
			}
			_ = warmup.Release(ctx)
			checked := time.Now()
			time.Sleep(200 * time.Millisecond)

			switched.Store(true)
			app.Reset()
			started, _ := process(func(c *pgx.ConnConfig) { c.Database = after })
			acquired := make(chan *quorum.Lease, 1)
			go func() {
				lease, _ := started.Acquire(ctx, "k", quorum.Wait(3*ttl)) // waits for the quarantine
				acquired <- lease
			}()

			pause, options := ttl-200*time.Millisecond, []quorum.Option(nil)
			if name == "no_renewal" { // the lease is granted before the next check, and outlasts the quarantine
				pause, options = ttl/2-200*time.Millisecond, []quorum.Option{quorum.NoRenew()}
			}
			time.Sleep(time.Until(checked.Add(pause)))
			first, err := old.TryAcquire(ctx, "k", options...)
			second := <-acquired
			if second == nil {
				t.Fatal("the new process has not acquired the lock")
			}
			defer func() { _ = second.Release(ctx) }()
			if err != nil {
				t.Logf("the old process has left the old database: %v", err)
				return
			}
			defer func() { _ = first.Release(ctx) }()
			began := time.Now()
			var overlap time.Duration
			for ; first.Err() == nil && second.Err() == nil && overlap < 2*ttl; time.Sleep(10 * time.Millisecond) {
				overlap = time.Since(began) + 1
			}
			if overlap > 0 {
				t.Errorf("two exclusive leases were valid for %v; the first then had the error %v", overlap, first.Err())
			}
		})
	}
}
