//go:build linux

package pgstore_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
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

// slowHandshake ignores its context while it connects, as lib/pq does.
type slowHandshake struct {
	driver.Conn
	onBatch func()
}

func (slowHandshake) Driver() driver.Driver { return nil }
func (slowHandshake) Close() error          { return nil }

func (h slowHandshake) Connect(context.Context) (driver.Conn, error) {
	time.Sleep(time.Hour)
	return h, nil
}

func (h slowHandshake) QueryContext(_ context.Context, text string, _ []driver.NamedValue) (driver.Rows, error) {
	if strings.Contains(text, "batch_v2") {
		h.onBatch()
	}
	return nil, errors.ErrUnsupported
}

func TestCallersRequestsReturnIfTheDriverIgnoresTheirTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := sql.OpenDB(slowHandshake{onBatch: func() { t.Error("an undelivered batch was sent") }})
		defer db.Close()
		s, err := pgstore.NewDB("a", db)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		keys := []string{"k#1", "k#2"}
		origin := batch.Origin{Caller: new(batch.Caller), Wave: batch.NewWave(keys...)}
		var all sync.WaitGroup
		for _, key := range keys {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(batch.WithOrigin(t.Context(), origin), time.Second)
				defer cancel()
				began := time.Now()
				_, err := s.Acquire(ctx, newRequest(key, owner()))
				if took := time.Since(began); took != time.Second || quorum.OutcomeOf(err) != quorum.OutcomeUndelivered {
					t.Errorf("Acquire of %s = %v after %v, want it undelivered after 1s", key, err, took)
				}
			})
		}
		all.Wait()
		time.Sleep(5 * time.Hour) // until all handshakes have ended
	})
}

// failingHandshake returns err after a delay, unless its context ends first.
type failingHandshake struct {
	delay time.Duration
	err   error
}

func (failingHandshake) Driver() driver.Driver { return nil }

func (h failingHandshake) Connect(ctx context.Context) (driver.Conn, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(h.delay):
		return nil, h.err
	}
}

func TestCallersRequestsWithoutAConnectionFailLikeSingleOnes(t *testing.T) {
	const afterTwoCalls = 1500 * time.Millisecond
	for name, server := range map[string]failingHandshake{
		"silent":           {time.Hour, io.EOF},
		"closed":           {afterTwoCalls, io.EOF},
		"connect timeout":  {afterTwoCalls, context.DeadlineExceeded},
		"too many clients": {afterTwoCalls, &pgconn.PgError{SeverityUnlocalized: "FATAL", Code: "53300"}},
		"wrong password":   {afterTwoCalls, &pgconn.PgError{SeverityUnlocalized: "FATAL", Code: "28P01"}},
		"no permission":    {afterTwoCalls, &pgconn.PgError{SeverityUnlocalized: "FATAL", Code: "42501"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { compareBatchWithSingleCalls(t, server) })
		})
	}
}

func compareBatchWithSingleCalls(t *testing.T, server driver.Connector) {
	db := sql.OpenDB(server)
	defer db.Close()
	s, err := pgstore.NewDB("a", db)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	calls := []struct {
		key                  string
		cancelAfter, timeout time.Duration
	}{
		{"canceled last", 30 * time.Second, time.Minute},
		{"canceled first", time.Second / 2, time.Minute},
		{"times out", time.Hour, time.Second},
	}
	together := batch.Origin{Caller: new(batch.Caller), Wave: batch.NewWave(calls[0].key, calls[1].key, calls[2].key)}
	var all sync.WaitGroup
	for _, call := range calls {
		acquire := func(origin batch.Origin) error {
			ctx, cancel := context.WithTimeout(batch.WithOrigin(t.Context(), origin), call.timeout)
			defer cancel()
			defer time.AfterFunc(call.cancelAfter, cancel).Stop()
			_, err := s.Acquire(ctx, newRequest(call.key, owner()))
			return err
		}
		all.Go(func() {
			got, want := acquire(together), acquire(batch.Origin{Caller: new(batch.Caller)})
			if quorum.OutcomeOf(got) != quorum.OutcomeUndelivered || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("Acquire in a batch = %v, want %v", got, want)
			}
		})
		synctest.Wait()
	}
	all.Wait()
	time.Sleep(2 * time.Hour) // until all handshakes have ended
}

// The handshake ends exactly at the deadline, so each round may see these events in another order.
func TestTimeoutIsNotReportedAsAnotherRequestsCancellation(t *testing.T) {
	for round := 0; round < 200 && !t.Failed(); round++ {
		synctest.Test(t, func(t *testing.T) {
			db := sql.OpenDB(slowHandshake{onBatch: func() {}})
			defer db.Close()
			s, err := pgstore.NewDB("a", db)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			origin := batch.Origin{Caller: new(batch.Caller), Wave: batch.NewWave("k#1", "k#2")}
			ctx, cancel := context.WithTimeout(batch.WithOrigin(t.Context(), origin), time.Hour)
			defer cancel()
			other, cancelOther := context.WithCancel(ctx)
			time.AfterFunc(time.Second, cancelOther)
			go func() { _, _ = s.Acquire(other, newRequest("k#1", owner())) }() // exits by the deadline
			if _, err := s.Acquire(ctx, newRequest("k#2", owner())); errors.Is(err, context.Canceled) {
				t.Errorf("Acquire = %v, want a timeout", err)
			}
			time.Sleep(5 * time.Hour) // until all handshakes have ended
		})
	}
}
