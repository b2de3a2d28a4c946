//go:build linux

package pgstore_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/pgstore"
)

func TestPollWithoutATicketShowsADroppedEntry(t *testing.T) {
	s, _, _ := fresh(t)
	for name, send := range map[string]func(*pgstore.TestCall){
		"fast":    func(c *pgstore.TestCall) { _, c.Err = s.Acquire(t.Context(), c.Request) },
		"general": func(c *pgstore.TestCall) { s.SendGeneral(t.Context(), c) },
		"batch": func(c *pgstore.TestCall) {
			calls := []pgstore.TestCall{{Request: queued(owner().Digest())}, *c}
			s.SendBatch(t.Context(), calls)
			*c = calls[1]
		},
	} {
		for _, skew := range []time.Duration{-time.Hour, time.Hour} {
			key, writer, ticket := name+skew.String(), owner(), time.Now().Add(skew).UnixMicro()
			read := func() quorum.Request {
				r := newRequest(key, owner())
				r.Mode = quorum.ModeShared
				mustAcquire(t, s, r)
				return r
			}
			poll := func(ticket int64) int64 {
				c := pgstore.TestCall{Request: queuedRequest(key, writer, ticket)}
				c.Request.Wait, c.Request.Claim = quorum.WaitQueue, 10*time.Millisecond
				send(&c)
				return ticketOf(t, c.Err)
			}
			first := read()
			if poll(ticket); poll(0) != ticket {
				t.Errorf("%s: the entry lost its ticket", key)
			}
			if err := s.Release(t.Context(), first); err != nil {
				t.Fatal(err)
			}
			time.Sleep(50 * time.Millisecond)
			_, _ = s.Acquire(t.Context(), newRequest(key, owner())) // is rejected, and drops the entry
			read()
			if got := poll(0); got == ticket || got == 0 {
				t.Errorf("%s: a dropped entry has ticket %d", key, got)
			}
			if poll(ticket); poll(0) != ticket {
				t.Errorf("%s: the ticket was not restored", key)
			}
		}
	}
}
