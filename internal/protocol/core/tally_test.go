package core

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
)

// TestTally shows how each state of a store counts in an attempt whose highest token so
// far is 5.
func TestTally(t *testing.T) {
	const a, b, c = Mask(1), Mask(2), Mask(4)
	extending := call{verb: Extend}
	for _, test := range []struct {
		name      string
		members   []member
		turnsOnly bool
		want      votes
	}{
		{"no store was queried", []member{{}, {}, {}}, false, votes{open: a | b | c, token: 5}},
		{"no further store will be queried", []member{{vote: pending}, {}, {}}, true, votes{open: a, token: 5}},
		{"a grant confirms its own token", []member{{vote: granted, token: 7}, {}, {}}, false,
			votes{usable: a, confirmed: a, open: b | c, token: 7}},
		{"a lower grant has to be raised", []member{{vote: granted, token: 7}, {vote: granted, token: 6}, {}}, false,
			votes{usable: a | b, confirmed: a, open: c, token: 7}},
		{"the token of a lost vote is retained", []member{{vote: granted, token: 4}, {vote: rejected, token: 5}, {vote: indeterminate}}, false,
			votes{usable: a, token: 5}},
		{"an abandoned call does not count", []member{{vote: givenUp}, {vote: pending}, {vote: rejected}}, false,
			votes{open: b, token: 5}},
		{"a raise is overdue", []member{{vote: granted, token: 6, callState: callOverdue, inFlight: &inFlight{call: extending}}, {vote: granted, token: 7}, {vote: rejected}}, false,
			votes{usable: b, confirmed: b, token: 7}},
		{"a duplicate server has no vote", []member{{vote: granted, token: 6}, {vote: rejected, outcome: Twin}, {vote: rejected}}, false,
			votes{usable: a, confirmed: a, twins: b, token: 6}},
	} {
		t.Run(test.name, func(t *testing.T) {
			for i := range test.members {
				if m := &test.members[i]; m.inFlight == nil {
					m.inFlight = &inFlight{}
				}
			}
			if got := tally(test.members, 5, test.turnsOnly); got != test.want {
				t.Errorf("tally:\n got %+v\nwant %+v", got, test.want)
			}
		})
	}
}

// TestQueueResponse shows what a response says about a place in a store's queue.
func TestQueueResponse(t *testing.T) {
	const now, left = clock.Instant(time.Hour), 300 * time.Millisecond
	for _, test := range []struct {
		name     string
		wait     WaitKind
		outcome  Outcome
		queued   bool
		woken    bool
		wantTurn bool
		wantPoll clock.Instant
	}{
		{"behind others", WaitTake, Contended, true, false, false, now.Add(left)},
		{"first", WaitQueue, Ready, true, false, true, Never},
		{"became first after the response was sent", WaitTake, Contended, true, true, true, Never},
		{"the store keeps no entry", WaitTake, Contended, false, true, false, now.Add(time.Millisecond)},
		{"first, but with another ticket", WaitQueue, Ready, false, false, false, now.Add(time.Millisecond)},
		{"rejected without requesting a place", WaitNone, Contended, false, false, false, now.Add(left)},
		{"granted", WaitTake, Granted, false, false, false, Never},
		{"no response", WaitTake, Unknown, true, true, false, now.Add(retryMin)},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := NewLease(LeaseConfig{Config: Config{Rule: Majority(1), Queues: true, Request: Request{TTL: time.Minute}}, BackoffMax: time.Second})
			l.ensureQueue()
			l.refreshEntry(now)
			if test.queued {
				l.q.entry.stores = 1
			}
			if test.woken {
				l.queue.woken, l.queue.ready = 1, 1
			}
			l.onQueueResponse(now, 0, call{wait: test.wait, sent: now}, Response{Outcome: test.outcome, Left: left})
			if turn, poll := l.queue.ready.Has(0), l.queue.polls.places[0].pollAt; turn != test.wantTurn || poll != test.wantPoll {
				t.Errorf("turn = %v, next poll at %v; want %v and %v", turn, poll, test.wantTurn, test.wantPoll)
			}
		})
	}
}
