//go:build linux

package main

import (
	"context"
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/memstore"
)

func TestQuarantinedSetSuggestsInit(t *testing.T) {
	nodes, set := newRedisSet(t, 1)
	nodes[0].RestartEmpty()
	for range 3 {
		r := run(t, set, "run", "--try", "key", "--", "true").expect(exit.Outage)
		if !strings.Contains(r.stderr.String(), "#initializing-new-servers") {
			t.Errorf("the error does not name the page on new servers:\n%s", r.stderr)
		}
	}
}

func TestStatusSuggestsInitForNewStores(t *testing.T) {
	nodes, set := newRedisSet(t, 3)
	for _, n := range nodes {
		n.RestartEmpty()
	}
	r := run(t, set, "status", "key").expect(exit.Outage)
	if !strings.Contains(r.stderr.String(), "#initializing-new-servers") {
		t.Errorf("status of an uninitialized set does not name the page on new servers:\n%s%s", r.stdout, r.stderr)
	}
}

func TestStoreWithoutValuesIsReportedWithAdvice(t *testing.T) {
	locks, err := quorum.New(struct{ quorum.Store }{memstore.New("plain")})
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close(t.Context())
	err = locks.Once(t.Context(), "job", "1", func(context.Context, *quorum.Lease) error { return nil })
	if !strings.Contains(err.Error(), "plain") || !strings.Contains(session.Advice(err), "--min-hold") || exit.Code(err) != exit.Usage {
		t.Errorf("%v; %s; code %d", err, session.Advice(err), exit.Code(err))
	}
}

func TestWaitingRunSuggestsInitOnlyForNewStores(t *testing.T) {
	t.Parallel()
	set := "redis://" + testserver.Redis(t).Addr + "?name=a"
	first := begin(t, set, "run", "key", "--", "true")
	first.awaitStderr("#initializing-new-servers")
	run(t, set, "init", "--yes").expect(0)
	first.expect(0)

	run(t, set, "init", "--forgotten", "a").expect(0)
	second := begin(t, set, "run", "key", "--", "true")
	second.awaitStderr("need no initialization")
	if strings.Contains(second.stderr.String(), "#initializing-new-servers") {
		t.Errorf("a used store gets the advice for a new one:\n%s", second.stderr)
	}
}
