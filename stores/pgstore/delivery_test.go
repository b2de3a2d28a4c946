//go:build linux

package pgstore_test

import (
	"context"
	"errors"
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
