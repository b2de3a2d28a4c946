package core_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// During an outage a waiter keeps moving to the back of the queue. That costs the remaining store no
// requests, but the store learns the current ticket as soon as a quorum responds again.
func TestStoresAgreeOnTheTicketAfterAnOutage(t *testing.T) {
	cfg := core.LeaseConfig{Config: config(3, 0), Wait: -1, BackoffMin: 10 * time.Millisecond, BackoffMax: time.Minute}
	cfg.Queues = true
	l := core.NewLease(cfg)
	var (
		now      clock.Instant
		tickets  [3]int64
		requests [3]int
	)
	// run lets the working stores queue the lease behind many others, until done reports true.
	run := func(working core.Mask, done func() bool) {
		for {
			for calls := l.Calls(); len(calls) > 0; calls = l.Calls() {
				for _, c := range calls {
					a := core.Response{Outcome: core.Undelivered}
					if working.Has(c.Store) {
						tickets[c.Store] = max(c.Req.Ticket, 1)
						requests[c.Store]++
						a = core.Response{Outcome: core.Contended, Ticket: tickets[c.Store], Rank: 60, Left: time.Second}
					}
					l.OnResponse(now, c.Store, c.Seq, a)
				}
			}
			if done() {
				return
			}
			if now = max(now, l.Next()); now > at(time.Minute) {
				t.Fatal("the lease has stopped polling")
			}
			l.Wake(now)
		}
	}
	l.Start(now)
	run(core.Full(3), func() bool { return true })
	first := tickets[0]

	l.Notify(now, 1, core.Wake{Kind: core.WakeEnded})
	l.Notify(now, 2, core.Wake{Kind: core.WakeEnded})
	requests = [3]int{}
	run(core.Full(1), func() bool { return now >= at(2*time.Second) })
	if requests[0] != 0 {
		t.Errorf("the working store received %d requests during the outage, want none", requests[0])
	}

	run(core.Full(2), func() bool { return requests[1] > 0 })
	if tickets[0] != tickets[1] || tickets[0] <= first {
		t.Errorf("the working stores have the tickets %v, want the same one above %d", tickets[:2], first)
	}
}
