//go:build linux

package pgstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// watch starts a watch and waits until it is established. It returns the notifications and the
// result of Watch.
func watch(t *testing.T, s *pgstore.Store, key string) (<-chan quorum.Wake, <-chan error) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	wakes, done := make(chan quorum.Wake, 100), make(chan error, 1)
	go func() { done <- s.Watch(ctx, newRequest(key, quorum.Owner{}), func(w quorum.Wake) { wakes <- w }) }()
	t.Cleanup(cancel)
	select {
	case w := <-wakes:
		if w.Kind != quorum.WakeStarted {
			t.Fatalf("first notification = %v, want WakeStarted", w.Kind)
		}
	case err := <-done:
		t.Fatalf("the watch ended: %v", err)
	}
	return wakes, done
}

func wantChanged(t *testing.T, wakes <-chan quorum.Wake, after string) {
	t.Helper()
	if w := <-wakes; w.Kind != quorum.WakeChanged {
		t.Errorf("notification after %s = %v, want WakeChanged", after, w.Kind)
	}
}

func TestManualDeleteNotifiesWatchers(t *testing.T) {
	s, schema, p := fresh(t)
	wakes, _ := watch(t, s, "k")
	mustAcquire(t, s, newRequest("k", owner())) // without a waiter, the row is not marked as watched
	run(t, p, fmt.Sprintf("delete from %s.lock where name = 'k'", schema))
	wantChanged(t, wakes, "a manual deletion")
}

// Notifications are sent only for keys with waiters, because their cost grows with the number of
// listeners.
func TestNotifiesOnlyKeysWithWaiters(t *testing.T) {
	s, _, _ := fresh(t)
	wakes, _ := watch(t, s, "k")
	other, _ := watch(t, s, "other")
	cycle := func(key string, waits bool) {
		r := newRequest(key, owner())
		mustAcquire(t, s, r)
		if waits {
			w := newRequest(key, owner())
			w.Wait = quorum.WaitWatch
			_, err := s.Acquire(t.Context(), w)
			wantOutcome(t, err, quorum.OutcomeContended)
		}
		mustRelease(t, s, r)
	}
	cycle("k", false)
	cycle("k", true)
	wantChanged(t, wakes, "a release with a waiter")
	cycle("k", false)
	cycle("other", true)
	wantChanged(t, other, "a release of another key")
	if len(wakes) != 0 {
		t.Errorf("%d unexpected notifications", len(wakes))
	}
}

func TestWatchOutlivesItsConnection(t *testing.T) {
	s, schema, p := fresh(t)
	wakes, _ := watch(t, s, "k")
	broken := one[int](t, p, "select count(*) from (select pg_terminate_backend(pid) from pg_stat_activity where starts_with(query, $1)) k",
		fmt.Sprintf(`listen "%s:wake"`, schema))
	if broken != 1 {
		t.Fatalf("%d connections are listening, want 1", broken)
	}
	wantChanged(t, wakes, "a broken connection")
	run(t, p, fmt.Sprintf("select pg_notify('%s:wake', encode('k', 'hex'))", schema))
	wantChanged(t, wakes, "reconnecting")
}

func TestWatchFailsWhenServerStaysDown(t *testing.T) {
	t.Parallel()
	node := testserver.Postgres(t)
	s := store(t, pool(t, node.URL()))
	_, ended := watch(t, s, "k")
	node.Stop()
	if err := <-ended; err == nil || errors.Is(err, quorum.ErrHeld) {
		t.Errorf("Watch on a stopped server = %v, want a connection error", err)
	}
}

func TestWatchThroughDatabaseSQL(t *testing.T) {
	_, schema, p := fresh(t)
	db, err := sql.Open("pgx", shared(t).URL())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	s, err := pgstore.NewDB("a", db, pgstore.Schema(schema))
	if err != nil {
		t.Fatal(err)
	}
	wakes, _ := watch(t, s, "k")
	run(t, p, fmt.Sprintf("select pg_notify('%s:wake', encode('k', 'hex'))", schema))
	wantChanged(t, wakes, "a notification")
}

// PgBouncer multiplexes the clients over two server connections.
func TestPoolerInTransactionMode(t *testing.T) {
	t.Parallel()
	node := testserver.Postgres(t)
	url := testserver.PgBouncer(t, node, 2)
	direct := pool(t, node.URL())
	q := pool(t, url+"&default_query_exec_mode=describe_exec") // the store overrides this mode
	s := store(t, q)
	declareNew(t, s)
	errs := make(chan error)
	for i := range 8 {
		go func() {
			for range 100 / 8 * 2 {
				r := newRequest(fmt.Sprint("k-", i), owner())
				if _, err := s.Acquire(t.Context(), r); err != nil {
					errs <- err
					return
				}
				if now, _, err := s.SwapValue(t.Context(), r, "", r.Key); err != nil || now != r.Key {
					errs <- fmt.Errorf("value of %s = %q: %w", r.Key, now, err)
					return
				}
				if err := s.Release(t.Context(), r); err != nil && quorum.OutcomeOf(err) != quorum.OutcomeNotHeld {
					errs <- err
					return
				}
			}
			errs <- nil
		}()
	}
	for range 8 {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
	token := mustAcquire(t, s, brief("held", owner())).Token
	q.Close() // the client dies
	survivor := store(t, pool(t, url))
	await(t, "the dead client's vote to expire", func() bool {
		g, err := survivor.Acquire(t.Context(), brief("held", owner()))
		return err == nil && g.Token == token+1
	})
	if n := one[int](t, direct, "select count(*) from pg_locks where locktype = 'advisory'"); n != 0 {
		t.Errorf("%d advisory locks remain", n)
	}
	err := survivor.Watch(t.Context(), newRequest("k", quorum.Owner{}), func(quorum.Wake) {})
	if err == nil || !strings.Contains(err.Error(), "ListenOn") {
		t.Errorf("Watch through the pooler = %v, want advice to use ListenOn", err)
	}
	config, err := pgx.ParseConfig(node.URL())
	if err != nil {
		t.Fatal(err)
	}
	around, err := pgstore.New("a", pool(t, url), pgstore.ListenOn(config))
	if err != nil {
		t.Fatal(err)
	}
	wakes, _ := watch(t, around, "k")
	run(t, direct, "select pg_notify('quorum:wake', encode('k', 'hex'))")
	wantChanged(t, wakes, "a notification that bypasses the pooler")
}
