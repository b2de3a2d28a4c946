//go:build linux

package pgstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestKeysDoNotCollide(t *testing.T) {
	s, schema, p := fresh(t)
	names := []string{"plumless", "buckeroo", "codding", "gnu", "e\u0301", "\u00e9", "a", "A", "a ", `\x61`, "'; drop table lock; --", strings.Repeat("\u00e9", 256)}
	for _, name := range names {
		mustAcquire(t, s, newRequest(name, owner()))
	}
	if n := one[int](t, p, fmt.Sprintf("select count(*) from %s.lock", schema)); n != len(names) {
		t.Errorf("%d rows for %d keys", n, len(names))
	}
}

func TestSetupKeepsExistingLocks(t *testing.T) {
	s, schema, p := fresh(t)
	r := newRequest("k", owner())
	token := mustAcquire(t, s, r).Token
	run(t, p, fmt.Sprintf("drop function %s.version()", schema)) // simulates another version
	errs := make(chan error)
	for range 20 {
		go func() {
			other, err := pgstore.New("a", p, pgstore.Schema(schema))
			if err == nil {
				err = other.Setup(t.Context())
			}
			errs <- err
		}()
	}
	for range 20 {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
	if g, err := s.Extend(t.Context(), r); err != nil || g.Token != token {
		t.Errorf("Extend after 20 concurrent Setups = %+v, %v; want the same token", g, err)
	}
	if n := one[int64](t, p, fmt.Sprintf("select counter from %s.lock", schema)); n != token {
		t.Errorf("counter = %d, want %d", n, token)
	}
}

func TestSetupWithoutPrivileges(t *testing.T) {
	_, schema, p := fresh(t)
	plain := newSchema()
	run(t, p, fmt.Sprintf("create role %s login", plain))
	run(t, p, fmt.Sprintf("grant usage on schema %s to %s", schema, plain))
	run(t, p, fmt.Sprintf("grant select, insert, update, delete on %[1]s.record, %[1]s.lock to %[2]s", schema, plain))
	q := pool(t, strings.Replace(shared(t).URL(), "postgres@", plain+"@", 1))
	s := store(t, q, pgstore.Schema(schema)) // Setup finds everything
	mustAcquire(t, s, newRequest("k", owner()))

	other, err := pgstore.New("a", q, pgstore.Schema(newSchema()))
	if err != nil {
		t.Fatal(err)
	}
	_, err = other.Acquire(t.Context(), newRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	if !errors.Is(err, quorum.ErrNoSchema) {
		t.Errorf("Acquire without tables = %v, want ErrNoSchema", err)
	}
	if err := other.Setup(t.Context()); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "may not create the schema") {
		t.Errorf("Setup without privileges = %v, want a permission error", err)
	}
}

// Operators delete the row of a stuck lock manually.
func TestManualDeleteFreesLockAndKeepsCounter(t *testing.T) {
	s, schema, p := fresh(t)
	for _, mode := range []quorum.Mode{quorum.ModeExclusive, quorum.ModeShared} {
		r := newRequest("k", owner())
		r.Mode = mode
		token := mustAcquire(t, s, r).Token
		run(t, p, fmt.Sprintf("delete from %s.lock where name = 'k'", schema))
		if _, err := s.Extend(t.Context(), r); quorum.OutcomeOf(err) != quorum.OutcomeNotHeld {
			t.Errorf("Extend of a deleted vote = %v, want not held", err)
		}
		next := newRequest("k", owner())
		if g := mustAcquire(t, s, next); g.Token != token+1 {
			t.Errorf("%v: token = %d, want the successor of %d", mode, g.Token, token)
		}
		mustRelease(t, s, next)
	}
}

func TestTruncateCountsAsDataLoss(t *testing.T) {
	s, schema, p := fresh(t)
	mustAcquire(t, s, newRequest("k", owner()))
	run(t, p, fmt.Sprintf("truncate %s.lock", schema))
	_, err := s.Acquire(t.Context(), newRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
}

func TestExpiryIgnoresTimeZone(t *testing.T) {
	s, schema, _ := fresh(t)
	r := newRequest("k", owner())
	mustAcquire(t, s, r)
	for _, zone := range []string{"UTC-1", "UTC+3", "America/New_York"} {
		q := pool(t, shared(t).URL()+"&timezone="+zone)
		_, err := store(t, q, pgstore.Schema(schema)).Acquire(t.Context(), newRequest("k", owner()))
		rejected := (*quorum.RefusedError)(nil)
		if !errors.As(err, &rejected) || rejected.Outcome != quorum.OutcomeContended || rejected.Left > r.TTL {
			t.Errorf("Acquire in time zone %s = %v, want contention", zone, err)
		}
	}
}

// A rejection writes nothing, and a grant takes one transaction.
func TestRejectionWritesNothing(t *testing.T) {
	s, _, p := fresh(t)
	mustAcquire(t, s, newRequest("k", owner()))
	r := newRequest("held", owner())
	before := one[int64](t, p, "select pg_snapshot_xmax(pg_current_snapshot())::text::bigint")
	mustAcquire(t, s, r)
	after := one[int64](t, p, "select pg_snapshot_xmax(pg_current_snapshot())::text::bigint")
	if after != before+1 {
		t.Errorf("an acquisition used %d transaction IDs, want 1", after-before)
	}
	for range 20 {
		contender := newRequest("held", owner())
		_, err := s.Acquire(t.Context(), contender)
		wantOutcome(t, err, quorum.OutcomeContended)
		wantOutcome(t, s.Release(t.Context(), contender), quorum.OutcomeNotHeld)
	}
	if n := one[int64](t, p, "select pg_snapshot_xmax(pg_current_snapshot())::text::bigint"); n != after {
		t.Errorf("20 rejections used %d transaction IDs, want none", n-after)
	}
}

func TestSynchronousCommitIsForced(t *testing.T) {
	_, schema, p := fresh(t)
	got := one[string](t, p, fmt.Sprintf("select current_setting('synchronous_commit') from (select set_config('synchronous_commit', "+
		"'off', true)) a, lateral (select %s.begin_call(1000)) b", schema))
	if got != "on" {
		t.Errorf("synchronous_commit = %q during a call, want on", got)
	}
}

func TestLockTimeout(t *testing.T) {
	s, schema, p := fresh(t)
	r := newRequest("k", owner())
	mustAcquire(t, s, r)
	holdLocks(t, p, fmt.Sprintf("select from %s.lock for update", schema))
	r.Limit = 500 * time.Millisecond
	_, err := s.Extend(t.Context(), r)
	// Either lock_timeout or the client's timeout may expire first.
	if o := quorum.OutcomeOf(err); o != quorum.OutcomeUndelivered && o != quorum.OutcomeUnknown {
		t.Errorf("Extend of a locked row = %v, want a timeout", err)
	}
	if strings.Contains(fmt.Sprint(err), r.Owner.Hex()) {
		t.Errorf("the error reveals the owner ID: %v", err)
	}
}

// A serialization failure is known to have had no effect.
func TestSerializationFailureHasDefiniteOutcome(t *testing.T) {
	s, schema, _ := fresh(t)
	q := pool(t, shared(t).URL()+"&default_transaction_isolation=serializable")
	other := store(t, q, pgstore.Schema(schema))
	errs := make(chan error)
	for range 8 {
		go func() {
			var failed error
			for range 30 {
				r := brief("k", owner())
				if _, err := other.Acquire(t.Context(), r); err == nil {
					_ = other.Release(t.Context(), r)
				} else if o := quorum.OutcomeOf(err); o != quorum.OutcomeContended && o != quorum.OutcomeUndelivered {
					failed = err
				}
			}
			errs <- failed
		}()
	}
	for range 8 {
		if err := <-errs; err != nil {
			t.Errorf("got %v, want an error with a definite outcome", err)
		}
	}
	await(t, "the last vote to expire", func() bool {
		_, err := s.Acquire(t.Context(), brief("k", owner()))
		return err == nil
	})
}

func TestInvalidOptionsFailImmediately(t *testing.T) {
	p := pool(t, "postgres://postgres@"+testserver.RefusingAddr(t)+"/postgres")
	for _, build := range []func() (*pgstore.Store, error){
		func() (*pgstore.Store, error) { return pgstore.New("", p) },
		func() (*pgstore.Store, error) { return pgstore.New("a", nil) },
		func() (*pgstore.Store, error) { return pgstore.NewDB("a", nil) },
		func() (*pgstore.Store, error) { return pgstore.New("a", p, pgstore.Schema("")) },
		func() (*pgstore.Store, error) { return pgstore.New("a", p, pgstore.Schema("pg_x")) },
		func() (*pgstore.Store, error) { return pgstore.New("a", p, pgstore.Schema(`a"b`)) },
		func() (*pgstore.Store, error) { return pgstore.New("a", p, pgstore.ListenOn(nil)) },
		func() (*pgstore.Store, error) { return pgstore.New("a", p, nil) },
	} {
		if _, err := build(); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("got %v, want ErrInvalidOption", err)
		}
	}
	s, err := pgstore.New("a", p)
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.Acquire(t.Context(), newRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUndelivered)
}

func TestUsersPoolStaysOpen(t *testing.T) {
	s, schema, p := fresh(t)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	mustAcquire(t, s, newRequest("k", owner()))
	db, err := sql.Open("pgx", shared(t).URL())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	other, err := pgstore.NewDB("a", db, pgstore.Schema(schema))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(other.Close(), db.PingContext(t.Context()), p.Ping(t.Context())); err != nil {
		t.Error(err)
	}
	if l := other.Limits(); l.Doubles || !l.Watches || len(other.Advice()) != 0 {
		t.Errorf("with the pgx driver: Limits = %+v, Advice = %q; want Watches, no Doubles and no advice", l, other.Advice())
	}
}

// countedConn counts writes, each of which is one round trip.
type countedConn struct {
	net.Conn
	writes *atomic.Int32
}

func (c countedConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

// counted returns a store with one connection to an initialized schema, and a function that counts
// the round trips of a call.
func counted(t *testing.T, schema string) (*pgstore.Store, func(call func()) int32) {
	t.Helper()
	var writes atomic.Int32
	config, err := pgxpool.ParseConfig(shared(t).URL() + "&pool_max_conns=1")
	if err != nil {
		t.Fatal(err)
	}
	config.ConnConfig.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		return countedConn{c, &writes}, err
	}
	config.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
	p, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	s := store(t, p, pgstore.Schema(schema), pgstore.AllowVolatile())
	mustAcquire(t, s, newRequest("warm", owner()))
	return s, func(call func()) int32 {
		before := writes.Load()
		call()
		return writes.Load() - before
	}
}

// roundTrips returns the maximum round trips of each operation over a new and an existing key.
func roundTrips(t *testing.T) (acquire, rejected, extend, release int32) {
	t.Helper()
	_, schema, _ := fresh(t)
	s, count := counted(t, schema)
	for range 2 {
		r, contender := newRequest("k", owner()), newRequest("k", owner())
		acquire = max(acquire, count(func() { mustAcquire(t, s, r) }))
		rejected = max(rejected, count(func() { _, _ = s.Acquire(t.Context(), contender) }))
		extend = max(extend, count(func() { _, _ = s.Extend(t.Context(), r) }))
		release = max(release, count(func() { _ = s.Release(t.Context(), r) }))
		_ = s.Release(t.Context(), contender)
	}
	return acquire, rejected, extend, release
}

// A release wakes the waiter once, and the waiter acquires the lock in one round trip.
// docs/reference/performance.md guarantees two round trips for the whole handover.
func TestHandoffTakesOneWakeupAndOneRoundTrip(t *testing.T) {
	holder, schema, _ := fresh(t)
	s, count := counted(t, schema)
	wakes, _ := watch(t, holder, "k") // one more listener; the waiter's pool has one connection
	r, w := newRequest("k", owner()), newRequest("k", owner())
	w.Wait = quorum.WaitWatch
	mustAcquire(t, holder, r)
	_, err := s.Acquire(t.Context(), w)
	wantOutcome(t, err, quorum.OutcomeContended)
	mustRelease(t, holder, r)
	wantChanged(t, wakes, "the release")
	if n := count(func() { mustAcquire(t, s, w) }); n != 1 {
		t.Errorf("the waiter took %d round trips after its notification, want 1", n)
	}
}

// The package documentation must match the store's limits and round trips.
func TestDocumentedLimits(t *testing.T) {
	s, _, _ := fresh(t)
	want := quorum.Limits{
		MinTTL: time.Millisecond, Grain: time.Microsecond, MaxKey: 512, Reach: quorum.ReachCluster, Shares: true, Watches: true,
		Queues: true, Forgets: true, Cost: 1,
	}
	if got := s.Limits(); got != want {
		t.Errorf("Limits = %+v, want %+v", got, want)
	}
	if acquire, rejected, extend, release := roundTrips(t); acquire != 1 || rejected != 1 || extend != 1 || release != 1 {
		t.Errorf("round trips: acquire %d, rejected acquire %d, extend %d, release %d; want 1 each", acquire, rejected, extend, release)
	}
	acceptance.WantDocumented(t, "TTLs are exact, from 1 ms", "Each request is one statement that calls a function on the server, and one round trip")
}
