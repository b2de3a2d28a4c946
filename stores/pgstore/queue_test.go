//go:build linux

package pgstore_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// queuedRequest returns a queued request whose turn and queue entry last a minute.
func queuedRequest(key string, o quorum.Owner, ticket int64) quorum.Request {
	return acceptance.Queued(newRequest(key, o), ticket)
}

// queued returns the first request of a new waiter.
func queued(key string) quorum.Request { return queuedRequest(key, owner(), 0) }

// A manually deleted lock goes to the first waiter.
func TestManualDeleteKeepsTheQueue(t *testing.T) {
	s, schema, p := fresh(t)
	g := mustAcquire(t, s, queuedRequest("k", owner(), 1))
	first, second := queuedRequest("k", owner(), 2), queuedRequest("k", owner(), 3)
	for _, r := range []quorum.Request{second, first} {
		_, err := s.Acquire(t.Context(), r)
		wantOutcome(t, err, quorum.OutcomeContended)
	}
	wakes, _ := watch(t, s, "k")
	run(t, p, fmt.Sprintf("delete from %s.lock where name = 'k'", schema))
	wantChanged(t, wakes, "a manual deletion")
	if w := <-wakes; w.Kind != quorum.WakeTurn || w.Owner != first.Owner.Digest() || w.Counter != g.Token {
		t.Errorf("next notification = %+v, want the turn of %s with counter %d", w, first.Owner.Digest(), g.Token)
	}
	_, err := s.Acquire(t.Context(), second)
	wantOutcome(t, err, quorum.OutcomeContended)
	if next := mustAcquire(t, s, first); next.Token <= g.Token || next.Ticket != 2 {
		t.Errorf("grant %+v, want a token above %d and ticket 2", next, g.Token)
	}
}

func TestBatchOfReleasesNotifiesTheWaitersOfEachKey(t *testing.T) {
	s, _, _ := fresh(t)
	var releases []pgstore.TestCall
	wakes, waiters := map[string]<-chan quorum.Wake{}, map[string]quorum.Request{}
	for _, key := range []string{"a", "b", "c"} {
		holder := newRequest(key, owner())
		mustAcquire(t, s, holder)
		releases = append(releases, pgstore.TestCall{Verb: quorum.VerbRelease, Request: holder})
		waiters[key] = queued(key)
		_, err := s.Acquire(t.Context(), waiters[key])
		wantOutcome(t, err, quorum.OutcomeContended)
		wakes[key], _ = watch(t, s, key)
	}
	s.SendBatch(t.Context(), releases)
	for key, waiter := range waiters {
		select {
		case w := <-wakes[key]:
			if w.Kind != quorum.WakeTurn || w.Owner != waiter.Owner.Digest() {
				t.Errorf("notification for %s = %+v, want the turn of %s", key, w, waiter.Owner.Digest())
			}
		case <-time.After(maxTTL):
			t.Fatalf("the waiter for %s was not notified", key)
		}
	}
}

// Waiters for other keys are not woken, and an empty queue is removed from its row.
func TestQueuesAreIndependentPerKey(t *testing.T) {
	s, schema, p := fresh(t)
	other, _ := watch(t, s, "other")
	holder, waiter := queuedRequest("k", owner(), 1), queuedRequest("k", owner(), 2)
	mustAcquire(t, s, holder)
	_, err := s.Acquire(t.Context(), waiter)
	wantOutcome(t, err, quorum.OutcomeContended)
	mustRelease(t, s, holder)
	mustAcquire(t, s, waiter)
	mustRelease(t, s, waiter)
	if left := one[int](t, p, fmt.Sprintf("select count(*) from %s.lock where queue is not null or owners is not null", schema)); left != 0 {
		t.Errorf("%d rows still have a queue or a vote", left)
	}
	if len(other) != 0 {
		t.Errorf("the watch of another key received %+v", <-other)
	}
}

// Setup adds the queue column to a table that lacks it, and keeps its rows.
func TestSetupAddsQueueColumn(t *testing.T) {
	s, schema, p := fresh(t)
	r := queuedRequest("k", owner(), 1)
	g := mustAcquire(t, s, r)
	run(t, p, fmt.Sprintf("alter table %s.lock drop column queue", schema))
	run(t, p, fmt.Sprintf("drop function %s.version()", schema))
	if err := s.Setup(t.Context()); err != nil {
		t.Fatal(err)
	}
	if again := mustAcquire(t, s, r); again.Token != g.Token {
		t.Errorf("token = %d after Setup, want %d", again.Token, g.Token)
	}
}

func TestInspectReportsWaitersAndEvictedOwners(t *testing.T) {
	s, _, _ := fresh(t)
	acceptance.InspectWaiters(t, s, func(ticket int64) quorum.Request { return queuedRequest("k", owner(), ticket) })
}

func TestDeadWaitersAreSkipped(t *testing.T) {
	dead := acceptance.DeadWaiters{Dead: 3, Open: func(ctx context.Context, dsns []string) (*quorum.CombinedStore, error) {
		return quorum.Open(ctx, dsns, pgstore.Opener())
	}}
	if !acceptance.Worker() {
		schema, p := newSchema(), pool(t, shared(t).URL())
		dead.DSNs = []string{shared(t).URL() + "&name=a&schema=" + schema}
		dead.Queued = func() int {
			return one[int](t, p, fmt.Sprintf("select coalesce(max(cardinality(queue)), 0) from %s.lock where name = 'job'", schema))
		}
	}
	dead.Run(t)
}

// A waiter that misses a notification acquires the lock at its next poll.
func TestLostNotificationCostsOnePoll(t *testing.T) {
	for name, lose := range map[string]func(p *testserver.Proxy){
		"notifications are lost":   func(p *testserver.Proxy) { p.Silence() },
		"the connection is closed": func(p *testserver.Proxy) { p.Cut() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			schema, p := newSchema(), pool(t, shared(t).URL())
			proxy := testserver.NewProxy(t, shared(t).Addr)
			config, err := pgx.ParseConfig(strings.Replace(shared(t).URL(), shared(t).Addr, proxy.Addr, 1))
			if err != nil {
				t.Fatal(err)
			}
			listener, err := pgstore.New("a", p, pgstore.Schema(schema), pgstore.ListenOn(config))
			if err != nil {
				t.Fatal(err)
			}
			watch := &acceptance.LossyWatch{Store: listener}
			acceptance.LostWake(t, locker(t, store(t, p, pgstore.Schema(schema))), locker(t, watch), watch, func() int {
				return one[int](t, p, fmt.Sprintf("select coalesce(max(cardinality(queue)), 0) from %s.lock where name = 'job'", schema))
			}, func() { lose(proxy) })
		})
	}
}

// locker returns a Locker on one store.
func locker(t *testing.T, s quorum.Store) *quorum.Locker {
	t.Helper()
	return acceptance.Locker(t, s, quorum.TTL(20*time.Second), quorum.MaxTTL(20*time.Second), quorum.CallLimit(5*time.Second))
}

// A writer waits only for the readers that arrived before it.
func TestWriterPrecedesLaterReaders(t *testing.T) {
	dsn := shared(t).URL() + "&name=a&pool_max_conns=3&schema=" + newSchema()
	acceptance.Readers(t, func() *quorum.CombinedStore {
		set, err := quorum.Open(t.Context(), []string{dsn}, pgstore.Opener())
		if err != nil {
			t.Fatal(err)
		}
		return set
	})
}

// A joining waiter reads the row before it locks it, so it must notice what the transaction that
// it waited for has changed.
func TestJoinSeesChangesWhileItWaitsForTheRow(t *testing.T) {
	const expiry = "SCHEMA.clock() + 30000000"
	for _, test := range []struct {
		name, change string
		want         quorum.Outcome
		rank, queued int
	}{
		{
			name:   "holder released",
			change: "owners = null, attempts = null, tokens = null, since = null, until = null, labels = null",
			want:   quorum.OutcomeGranted,
		},
		{
			name:   "earlier waiter joined",
			change: "queue = array[('other', 1, false, 1, " + expiry + ", 1000000, 0)::SCHEMA.entry]",
			want:   quorum.OutcomeContended, rank: 1, queued: 2,
		},
		{
			name:   "later waiter joined",
			change: "queue = array[('other', 1, false, " + expiry + ", " + expiry + ", 1000000, 0)::SCHEMA.entry]",
			want:   quorum.OutcomeContended, rank: 0, queued: 2,
		},
		{
			name:   "duplicate request joined",
			change: "queue = array[('OWNER', 1, false, 1, " + expiry + ", 1000000, 0)::SCHEMA.entry]",
			want:   quorum.OutcomeContended, rank: 0, queued: 1,
		},
		{
			name:   "request was rolled back",
			change: "tomb_owners = array['OWNER'::bytea], tomb_attempts = array[1], tomb_until = array[" + expiry + "]",
			want:   quorum.OutcomeContended, queued: 0,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			s, schema, p := fresh(t)
			mustAcquire(t, s, newRequest("k", owner()))
			waiter := queued("k")
			place := strings.NewReplacer("SCHEMA", schema, "OWNER", fmt.Sprintf(`\x%x`, waiter.Owner.ID[:]))
			tx := holdLocks(t, p, place.Replace("update SCHEMA.lock set "+test.change))
			joined := make(chan error, 1)
			go func() {
				_, err := s.Acquire(t.Context(), waiter)
				joined <- err
			}()
			await(t, "the waiter to block on the row", func() bool {
				const blocked = "select exists (select from pg_stat_activity where $1::int = any (pg_blocking_pids(pid)))"
				return one[bool](t, p, blocked, int64(tx.Conn().PgConn().PID()))
			})
			if err := tx.Commit(t.Context()); err != nil {
				t.Fatal(err)
			}

			err := <-joined
			wantOutcome(t, err, test.want)
			if rejection, ok := errors.AsType[*quorum.RefusedError](err); ok && rejection.Rank != test.rank {
				t.Errorf("rank = %d, want %d", rejection.Rank, test.rank)
			}
			if n := one[int](t, p, place.Replace("select coalesce(cardinality(queue), 0) from SCHEMA.lock")); n != test.queued {
				t.Errorf("%d queue entries, want %d", n, test.queued)
			}
		})
	}
}
