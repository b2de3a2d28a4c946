//go:build linux

package pgstore_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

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
	watchStarts(t, s, time.Minute)
	want("after one lost notification", true, false)
	watchStarts(t, s, time.Minute)
	want("after two lost notifications", true, true)

	connections.Store(0)
	watchStarts(t, s, briefMaxTTL/10)
	if connections.Load() > 0 {
		t.Error("a watch connected before the next test was due")
	}

	route.Store(direct.Config().ConnConfig)
	s.SkipRetestPause()
	watchStarts(t, s, time.Minute)
	want("after a notification has arrived", false, false)
	if hint := s.HandoverHint(t.Context()); hint != "" {
		t.Errorf("hint on a direct connection = %q, want none", hint)
	}
}
