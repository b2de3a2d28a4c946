//go:build linux

package pgstore_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func recommendsListen(text string) bool { return strings.Contains(text, "listen=") }

// startWatch returns the wakes of a new watch, which must not fail before end is called.
func startWatch(t *testing.T, s *pgstore.Store) (_ <-chan quorum.Wake, end func()) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	wakes := make(chan quorum.Wake, 100)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer close(wakes)
		err := s.Watch(ctx, newRequest("k", quorum.Owner{}), func(w quorum.Wake) { wakes <- w })
		if err != nil {
			t.Errorf("Watch = %v, want nil", err)
		}
	})
	t.Cleanup(watching.Wait)
	return wakes, func() {
		cancel()
		watching.Wait()
	}
}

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
	connections.Store(0)
	var kinds []quorum.WakeKind
	err := s.Watch(t.Context(), newRequest("k", quorum.Owner{}), func(w quorum.Wake) {
		kinds = append(kinds, w.Kind)
		want("when the notification is overdue", true, false)
	})
	if !errors.Is(err, request.ErrNotNotified) || !slices.Equal(kinds, []quorum.WakeKind{quorum.WakeChanged}) {
		t.Errorf("Watch = %v after %v, want a lost notification after one change", err, kinds)
	}
	want("after one lost notification", true, false)

	wakes, end := startWatch(t, s)
	await(t, "the advice to use listen=", func() bool {
		_, advice := s.MissesNotifications("")
		return advice != nil
	})
	end()
	want("after two lost notifications", true, true)
	if len(wakes) > 0 {
		t.Error("the second test caused an early poll")
	}
	if n := connections.Load(); n != 2 {
		t.Errorf("two watches opened %d connections, want 2", n)
	}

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

func TestLateTestNotificationStartsTheWatch(t *testing.T) {
	t.Parallel()
	_, schema, _ := fresh(t)
	config := pool(t, testserver.SessionPgBouncer(t, shared(t), 8)).Config().ConnConfig
	proxy := testserver.NewProxy(t, net.JoinHostPort(config.Host, fmt.Sprint(config.Port)))
	config.DialFunc = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, proxy.Addr)
	}
	delaying := tracedPool(t, shared(t).URL(), func(ctx context.Context, sql string) context.Context {
		if strings.HasPrefix(sql, "select pg_notify") {
			proxy.Silence()
		}
		return ctx
	})
	s := store(t, delaying, pgstore.Schema(schema), pgstore.ListenOn(config))

	wakes, end := startWatch(t, s)
	defer end()
	wantChanged(t, wakes, "an overdue test notification")
	proxy.Resume()
	if w, ok := <-wakes; !ok || w.Kind != quorum.WakeStarted {
		t.Fatal("the late notification did not start the watch")
	}
	if misses, advice := s.MissesNotifications("k"); misses || advice != nil {
		t.Errorf("MissesNotifications = %v, %v, want false, nil", misses, advice)
	}
}
