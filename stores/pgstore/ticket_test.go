//go:build linux

package pgstore_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// queueAhead queues a waiter whose ticket came from a clock that is ahead, and returns that ticket.
func queueAhead(t *testing.T, s *pgstore.Store, key string) int64 {
	t.Helper()
	mustAcquire(t, s, newRequest(key, owner()))
	r := queuedRequest(key, owner(), time.Now().Add(time.Hour).UnixMicro())
	_, err := s.Acquire(t.Context(), r)
	wantOutcome(t, err, quorum.OutcomeContended)
	return r.Ticket
}

func ticketOf(t *testing.T, err error) int64 {
	t.Helper()
	var rejected *quorum.RefusedError
	if !errors.As(err, &rejected) {
		t.Fatalf("Acquire = %v, want a rejection", err)
	}
	return rejected.Ticket
}

func TestEveryStatementIssuesTicketsBehindAllWaiters(t *testing.T) {
	s, schema, p := fresh(t)
	for name, send := range map[string]func(*pgstore.TestCall){
		"fast":        func(c *pgstore.TestCall) { _, c.Err = s.Acquire(t.Context(), c.Request) },
		"general":     func(c *pgstore.TestCall) { s.SendGeneral(t.Context(), c) },
		"new process": func(c *pgstore.TestCall) { _, c.Err = withoutSetup(t, p, schema).Acquire(t.Context(), c.Request) },
		"record is due": func(c *pgstore.TestCall) {
			run(t, p, fmt.Sprintf("update %s.record set moved = moved - 700000000", schema))
			_, c.Err = s.Acquire(t.Context(), c.Request)
		},
		"batch": func(c *pgstore.TestCall) {
			calls := []pgstore.TestCall{{Request: queued(owner().Digest())}, *c}
			s.SendBatch(t.Context(), calls)
			*c = calls[1]
		},
	} {
		last := queueAhead(t, s, name)
		waiter := queued(name)
		for i, r := range []quorum.Request{newRequest(name, owner()), waiter, waiter} {
			c := pgstore.TestCall{Request: r}
			send(&c)
			if got := ticketOf(t, c.Err); got != last+1 {
				t.Errorf("%s: request %d got ticket %d, want %d", name, i, got, last+1)
			}
		}
	}
}

func TestSchemaWithoutTheTicketFunctionWorksAndIsUpgraded(t *testing.T) {
	admin, schema, p := fresh(t)
	q := pool(t, limitedUser(t, p, schema))
	running := store(t, q, pgstore.Schema(schema))
	run(t, p, fmt.Sprintf("drop function %s.ticket_v3", schema))
	for name, s := range map[string]*pgstore.Store{"running": running, "new": withoutSetup(t, q, schema)} {
		useNewKeys(t, s, 8, 2)
		if hints := fmt.Sprint(s.Hints()); !strings.Contains(hints, "ticket_v3") || strings.Contains(hints, "_v2") {
			t.Errorf("%s: unexpected hints %s", name, hints)
		}
		wantNoAdviceAbout(t, s, "ticket_v3")
	}
	acceptance.SetUp(t, admin)
	last := queueAhead(t, admin, "k")
	if _, err := withoutSetup(t, q, schema).Acquire(t.Context(), queued("k")); ticketOf(t, err) != last+1 {
		t.Errorf("after the upgrade, the ticket is %d, want %d", ticketOf(t, err), last+1)
	}
}
