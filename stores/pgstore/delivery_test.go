//go:build linux

package pgstore_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/request"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func recommendsListen(text string) bool { return strings.Contains(text, "listen=") }

func TestStoreDetectsAPoolerAndRecovers(t *testing.T) {
	t.Parallel()
	_, schema, direct := fresh(t)
	pooled := pool(t, testserver.PgBouncer(t, shared(t), 2))
	s := store(t, direct, pgstore.Schema(schema))
	var route atomic.Pointer[pgx.ConnConfig]
	var connections atomic.Int32
	s.ListenThrough(func() *pgx.ConnConfig {
		connections.Add(1)
		return route.Load()
	})
	// try returns once a watch has started or failed.
	try := func(ctx context.Context) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		_ = s.Watch(ctx, newRequest("k", quorum.Owner{}), func(quorum.Wake) { cancel() })
	}
	want := func(when string, misses, advises bool) {
		t.Helper()
		if got, advice := s.MissesNotifications("k"); got != misses || errors.Is(advice, request.ErrNotNotified) != advises {
			t.Errorf("%s: MissesNotifications = %v, %v", when, got, advice)
		}
	}

	route.Store(pooled.Config().ConnConfig)
	if hint := s.HandoverHint(t.Context()); !recommendsListen(hint) {
		t.Errorf("hint behind the pooler = %q, want it to recommend listen=", hint)
	}
	want("before a watch", false, false)
	try(t.Context())
	want("after one lost notification", true, false)
	try(t.Context())
	want("after two lost notifications", true, true)

	connections.Store(0)
	limited, cancel := context.WithTimeout(t.Context(), briefMaxTTL/10)
	defer cancel()
	if try(limited); connections.Load() > 0 {
		t.Error("a watch connected before the next test was due")
	}

	route.Store(direct.Config().ConnConfig)
	s.SkipRetestPause()
	try(t.Context())
	want("after a notification has arrived", false, false)
	if hint := s.HandoverHint(t.Context()); hint != "" {
		t.Errorf("hint on a direct connection = %q, want none", hint)
	}
}

// PgBouncer logs a warning for each notification on an idle connection. Version 1.18 crashes if one arrives
// while it cancels a query.
func TestPoolerIsNotLeftListeningForTurns(t *testing.T) {
	t.Parallel()
	_, schema, _ := fresh(t)
	pooled := pool(t, testserver.PgBouncer(t, shared(t), 1))
	for range 3 {
		err := store(t, pooled, pgstore.Schema(schema)).Watch(t.Context(), newRequest("k", quorum.Owner{}), func(quorum.Wake) {})
		if !errors.Is(err, request.ErrNotNotified) {
			t.Fatalf("Watch = %v, want a lost notification", err)
		}
	}
	channels := one[[]string](t, pooled, "select array(select pg_listening_channels())")
	if len(channels) > 1 || slices.Contains(channels, schema+":wake") {
		t.Errorf("the pooler's connection listens on %q, want at most the channel of the last test", channels)
	}
}

func TestWatchThroughAPoolerInSessionMode(t *testing.T) {
	t.Parallel()
	_, schema, direct := fresh(t)
	s := store(t, pool(t, testserver.SessionPgBouncer(t, shared(t), 8)), pgstore.Schema(schema))
	s.LoseNotification() // the first test would be too brief for a busy machine
	for _, name := range []string{"after a failed test", "after a successful test"} {
		t.Run(name, func(t *testing.T) {
			wakes, _ := watch(t, s, "k")
			run(t, direct, "select pg_notify($1, encode('k', 'hex'))", schema+":wake")
			wantChanged(t, wakes, "a notification")
		})
	}
}
