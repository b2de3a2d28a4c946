//go:build linux

package pgstore_test

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// watchStarts reports whether a watch is established within limit.
func watchStarts(t *testing.T, s *pgstore.Store, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	_ = s.Watch(ctx, newRequest("k", quorum.Owner{}), func(w quorum.Wake) {
		if w.Kind == quorum.WakeStarted {
			cancel()
		}
	})
	return errors.Is(ctx.Err(), context.Canceled)
}

// PgBouncer logs a warning for each notification on an idle connection. Version 1.18 crashes if one arrives
// while it cancels a query.
func TestPoolerIsNotLeftListeningForTurns(t *testing.T) {
	t.Parallel()
	_, schema, _ := fresh(t)
	pooled := pool(t, testserver.PgBouncer(t, shared(t), 1))
	for range 3 {
		wakes, end := startWatch(t, store(t, pooled, pgstore.Schema(schema)))
		wantChanged(t, wakes, "an overdue test notification")
		end()
	}
	channels := one[[]string](t, pooled, "select array(select pg_listening_channels())")
	if len(channels) > 1 || slices.Contains(channels, schema+":wake") {
		t.Errorf("the pooler's connection listens on %q, want at most the channel of the last test", channels)
	}
}

func TestWatchInSessionModeMissesNoTurnAfterItStarts(t *testing.T) {
	t.Parallel()
	const announceTurn = "select pg_notify($1, 'turn ' || encode('k', 'hex') || ' owner 1')"
	_, schema, direct := fresh(t)
	s := store(t, pool(t, testserver.SessionPgBouncer(t, shared(t), 8)), pgstore.Schema(schema))
	s.LoseNotification() // on a busy machine, the first test could report a change
	for _, name := range []string{"after a failed test", "after a successful test"} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			// The callback blocks the listener, so the turn is lost unless LISTEN has already finished.
			var got []quorum.WakeKind
			err := s.Watch(ctx, newRequest("k", quorum.Owner{}), func(w quorum.Wake) {
				got = append(got, w.Kind)
				if len(got) > 1 {
					cancel()
					return
				}
				if _, err := direct.Exec(t.Context(), announceTurn, schema+":wake"); err != nil {
					t.Error(err)
				}
			})
			want := []quorum.WakeKind{quorum.WakeStarted, quorum.WakeTurn}
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("Watch = %v after %v, want nil after %v", err, got, want)
			}
		})
	}
}

// Each distinct LISTEN takes an entry in pg_stat_statements, which would evict those of the application.
func TestWatchesUseFewChannels(t *testing.T) {
	t.Parallel()
	_, schema, p := fresh(t)
	config, statements := p.Config().ConnConfig, map[string]bool{}
	config.Tracer = beforeQuery(func(ctx context.Context, sql string) context.Context {
		statements[regexp.MustCompile(`listen ".*?"`).FindString(sql)] = true
		return ctx
	})
	for range 40 {
		if !watchStarts(t, store(t, p, pgstore.Schema(schema), pgstore.ListenOn(config)), time.Minute) {
			t.Fatal("a watch has failed")
		}
	}
	if n := len(statements); n == 0 || n > 20 {
		t.Errorf("40 stores sent %d distinct statements, want 1 to 20", n)
	}
}

func TestNoWatchStartsAfterAMoveToAPoolerInTransactionMode(t *testing.T) {
	t.Parallel()
	s, _, direct := fresh(t)
	var route atomic.Pointer[pgx.ConnConfig]
	s.ListenThrough(route.Load)
	route.Store(direct.Config().ConnConfig)
	if !watchStarts(t, s, time.Minute) {
		t.Fatal("the direct watch has failed")
	}
	route.Store(pool(t, testserver.PgBouncer(t, shared(t), 2)).Config().ConnConfig)
	for range 60 {
		if watchStarts(t, s, 50*time.Millisecond) {
			t.Fatal("a watch has started, although it will receive no notifications")
		}
	}
}

// pgx sends a cancel request and closes the connection if a statement's context is canceled.
func TestCancellationInterruptsOnlyAListenOnADirectConnection(t *testing.T) {
	t.Parallel()
	_, schema, _ := fresh(t)
	direct := shared(t).URL()
	transaction, session := testserver.PgBouncer(t, shared(t), 2), testserver.SessionPgBouncer(t, shared(t), 8)
	for name, c := range map[string]struct {
		url, statement string
		failedBefore   bool
	}{
		"NOTIFY of the first test": {transaction, "pg_notify", false},
		"LISTEN of a later test":   {transaction, "quorum:test:", true},
		"NOTIFY of a later test":   {transaction, "pg_notify", true},
		"LISTEN after a success":   {session, schema + ":wake", false},
		"direct LISTEN":            {direct, "quorum:test:", false},
		"direct NOTIFY":            {direct, "pg_notify", false},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			traced := tracedPool(t, c.url, func(statement context.Context, sql string) context.Context {
				if ctx.Err() != nil && statement.Err() == nil {
					t.Errorf("%q was sent after the cancellation", sql)
				}
				if strings.Contains(sql, c.statement) {
					cancel()
					if interrupted, want := statement.Err() != nil, name == "direct LISTEN"; interrupted != want {
						t.Errorf("%q: interrupted = %v, want %v", sql, interrupted, want)
					}
				}
				return statement
			})
			s := store(t, traced, pgstore.Schema(schema))
			if c.failedBefore {
				s.LoseNotification()
			}
			s.HandoverHint(ctx)
			if ctx.Err() == nil {
				t.Errorf("no statement contained %q", c.statement)
			}
		})
	}
}
