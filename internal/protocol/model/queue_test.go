package model_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

const (
	claim = 100 * time.Millisecond
	keep  = 20 * time.Second
)

func queueRequest(kind core.WaitKind, ticket int64, id byte, attempt uint32, mods ...mod) core.Request {
	return acquire(id, attempt, append([]mod{func(r *core.Request) {
		r.Wait, r.Keep, r.Claim = kind, keep, claim
		if r.Ticket = 0; ticket > 0 {
			r.Ticket = int64(epoch) + ticket
		}
	}}, mods...)...)
}

// take and queue build queuing requests with a ticket relative to epoch; 0 requests a ticket.
func take(ticket int64, id byte, attempt uint32, mods ...mod) core.Request {
	return queueRequest(core.WaitTake, ticket, id, attempt, mods...)
}

func queue(ticket int64, id byte, attempt uint32, mods ...mod) core.Request {
	return queueRequest(core.WaitQueue, ticket, id, attempt, mods...)
}

// notifies checks the notifications that a request causes.
func (n *node) notifies(req core.Request, want ...core.Wake) core.Response {
	n.Helper()
	a, wakes := n.store.ApplyWithWakes(req, n.now)
	if !slices.Equal(wakes, want) {
		n.Fatalf("%s sent notifications %+v, want %+v", show(req), wakes, want)
	}
	return a
}

// waits checks the owner's place in the queue.
func (n *node) waits(req core.Request, rank int) core.Response {
	n.Helper()
	a := n.rejected(req, core.Contended, false)
	if a.Rank != rank {
		n.Fatalf("%s has rank %d, want %d", show(req), a.Rank, rank)
	}
	return a
}

func turn(id byte, attempt uint32, counter int64) core.Wake {
	return core.Wake{Kind: core.WakeTurn, Owner: core.Owner{ID: core.ID{id}, Attempt: attempt}, Counter: start + counter}
}

func next(id byte, attempt uint32) core.Wake {
	return core.Wake{Kind: core.WakeNext, Owner: core.Owner{ID: core.ID{id}, Attempt: attempt}, After: claim}
}

var changed = core.Wake{Kind: core.WakeChanged}

func TestQueueTurns(t *testing.T) {
	cases(t, map[string]func(*node){
		"a new ticket is behind one from a clock that is ahead": func(n *node) {
			const ahead = 5e6
			n.granted(take(0, 1, 1), 1)
			n.waits(take(ahead, 2, 1), 0)
			offered := n.rejected(acquire(3, 1), core.Contended, true).Ticket
			if assigned := n.waits(take(0, 3, 1), 1).Ticket; offered != int64(epoch)+ahead+1 || assigned != offered {
				n.Errorf("tickets %d and %d, want %d", offered, assigned, int64(epoch)+ahead+1)
			}
		},
		"first come, first served": func(n *node) {
			n.granted(take(0, 1, 1), 1)
			n.advance(time.Second)
			n.waits(take(0, 2, 1), 0)
			n.advance(time.Second)
			n.waits(take(0, 3, 1), 1)
			n.notifies(release(1, 1), turn(2, 1, 1), next(3, 1))
			n.waits(take(0, 3, 1), 1) // retrying does not give owner 3 the turn
			n.granted(take(0, 2, 1), 2)
			n.notifies(release(2, 1), turn(3, 1, 2))
			n.granted(take(0, 3, 1), 3)
		},
		"unqueued waiters are notified when the queue empties": func(n *node) {
			n.granted(take(1, 1, 1), 1)
			n.waits(take(2, 2, 1), 0)
			n.notifies(release(1, 1), turn(2, 1, 1))
			n.waits(take(3, 3, 1), 1)
			n.notifies(release(2, 1), turn(3, 1, 1))
			n.notifies(release(3, 1), changed)
			n.granted(acquire(4, 1), 2)
			n.waits(take(5, 5, 1), 0)
			n.notifies(release(5, 1)) // the key is still held
			n.notifies(release(4, 1), changed)
		},
		"a ticket comes from the store's clock and is retained": func(n *node) {
			n.granted(take(0, 1, 1), 1)
			n.advance(time.Second)
			if a := n.waits(take(0, 2, 1), 0); a.Ticket != int64(n.now) || a.Left != ttl-time.Second {
				t.Errorf("ticket %d and %v left, want %d and 9s", a.Ticket, a.Left, n.now)
			}
			n.advance(time.Second)
			if a := n.waits(queue(0, 2, 2), 0); a.Ticket != int64(epoch)+1e6 {
				t.Errorf("refresh returned ticket %d, want the entry's ticket", a.Ticket)
			}
			if a := n.waits(queue(7, 2, 2), 0); a.Ticket != int64(epoch)+7 {
				t.Errorf("refresh with a ticket returned %d, want the given ticket", a.Ticket)
			}
		},
		"a queue-only request is never granted": func(n *node) {
			if a := n.rejected(queue(5, 1, 1), core.Ready, false); a.Token != start || a.Ticket != int64(epoch)+5 {
				t.Errorf("ready with counter %d and ticket %d", a.Token, a.Ticket)
			}
			n.votes(0)
			n.granted(take(5, 1, 2), 1)
		},
		"a single attempt does not overtake waiters": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.waits(take(1, 2, 1), 0)
			n.released(release(1, 1))
			if a := n.rejected(acquire(3, 1), core.Contended, true); a.Left != claim {
				t.Errorf("remaining turn = %v, want %v", a.Left, claim)
			}
			n.granted(take(1, 2, 1), 2)
		},
		"an older waiter displaces the head even during its turn": func(n *node) {
			n.rejected(queue(9, 1, 1), core.Ready, false)
			n.granted(take(5, 2, 1), 1) // it gets the turn immediately
			n.notifies(release(2, 1), turn(1, 1, 1))
			if a := n.notifies(queue(5, 3, 1)); a.Outcome != core.Ready {
				t.Errorf("the older waiter got %v, want ready", a.Outcome)
			}
			n.waits(take(9, 1, 1), 1)
		},
		"an unused turn passes to the next waiter": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.waits(take(1, 2, 1), 0)
			n.waits(take(2, 3, 1), 1)
			n.released(release(1, 1))
			n.advance(claim - time.Microsecond)
			n.waits(take(2, 3, 1), 1)
			n.advance(time.Microsecond)
			n.granted(take(2, 3, 1), 2)
			n.released(release(3, 1))
			n.granted(take(1, 2, 1), 3) // it returns with its old ticket
		},
		"polling during a turn restarts it": func(n *node) {
			n.rejected(queue(1, 1, 1), core.Ready, false)
			n.waits(queue(2, 2, 1), 1)
			n.advance(claim - time.Microsecond)
			n.rejected(queue(1, 1, 1), core.Ready, false)
			n.advance(claim - time.Microsecond)
			n.waits(take(2, 2, 1), 1)
			n.granted(take(1, 1, 1), 1)
		},
		"an entry expires unless it is refreshed": func(n *node) {
			n.granted(acquire(1, 1, withTTL(maxTTL)), 1)
			n.waits(take(1, 2, 1), 0)
			n.advance(keep)
			n.released(release(1, 1))
			n.granted(acquire(3, 1), 2)
		},
		"any request caps expiries after the clock moves backward": func(n *node) {
			n.rejected(queue(0, 1, 1), core.Ready, false)
			n.advance(-time.Hour)
			n.rejected(release(2, 1), core.NotHeld, true)
			n.advance(claim)
			n.granted(take(0, 2, 1), 1<<core.StepBits+1)
		},
		"a dead waiter is never granted a vote": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.waits(take(1, 2, 1), 0)
			n.waits(take(2, 3, 1, shared), 1)
			n.waits(take(3, 4, 1), 2)
			n.released(release(1, 1))
			n.advance(claim)
			n.granted(take(2, 3, 1, shared), 2)
			n.waits(take(3, 4, 1), 0)
		},
	})
}

func TestQueueInteractsWithHeldVotes(t *testing.T) {
	cases(t, map[string]func(*node){
		"queuing releases the vote of an earlier attempt": func(n *node) {
			n.granted(take(5, 1, 1), 1)
			n.waits(take(2, 2, 1), 0)
			a := n.notifies(queue(5, 1, 2), turn(2, 1, 1))
			if a.Outcome != core.Contended || a.Rank != 1 || a.Clean {
				t.Errorf("got %+v, want contended, rank 1", a)
			}
			n.votes(0)
			n.granted(take(2, 2, 1), 2)
		},
		"queuing keeps the vote of the same attempt and adds no entry": func(n *node) {
			n.granted(take(5, 1, 1), 1)
			n.granted(queue(5, 1, 1), 1)
			n.granted(take(5, 1, 1), 1)
			n.released(release(1, 1))
			n.granted(acquire(2, 1), 2)
		},
		"a superseded attempt has no effect": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.waits(queue(5, 2, 2), 0)
			n.rejected(take(5, 2, 1), core.Contended, false)
			n.released(release(1, 1))
			n.rejected(acquire(2, 1), core.Contended, false)
			n.granted(take(5, 2, 2), 2)
		},
		"a turn does not block a repair": func(n *node) {
			n.rejected(queue(1, 2, 1), core.Ready, false)
			n.granted(acquire(1, 1, repair(3)), 3)
			n.waits(queue(1, 2, 1), 0)
		},
		"a repair removes the owner's entry": func(n *node) {
			n.rejected(queue(1, 1, 1), core.Ready, false)
			n.granted(acquire(1, 1, repair(3)), 3)
			n.released(release(1, 1))
			n.granted(acquire(2, 1), 4)
		},
		"force bypasses the queue": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.waits(take(1, 2, 1), 0)
			if a := n.notifies(acquire(3, 1, force), changed); a.Outcome != core.Granted {
				t.Errorf("forced: %v", a.Outcome)
			}
			n.waits(take(1, 2, 1), 0)
		},
		"a release removes entries up to its attempt": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.waits(take(1, 2, 2), 0)
			n.rejected(release(2, 1), core.NotHeld, false)
			n.released(release(2, 2, entomb))
			n.rejected(take(1, 2, 2), core.Contended, true)
			n.released(release(1, 1))
			n.granted(acquire(3, 1), 2)
		},
		"out of range": func(n *node) {
			for _, change := range []mod{
				func(r *core.Request) { r.Keep = 0 }, func(r *core.Request) { r.Keep = core.KeepMax + 1 },
				func(r *core.Request) { r.Claim = 0 }, func(r *core.Request) { r.Claim = ttl + 1 },
				func(r *core.Request) { r.Ticket = -1 },
			} {
				n.invalid(take(1, 1, 1, change))
			}
			n.granted(acquire(2, 1), 1)
		},
		"a quarantined store assigns no turns and queues no waiters": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.waits(take(1, 2, 1), 0)
			n.store.Restart(n.store, "run2")
			n.notifies(release(1, 1))
			n.rejected(take(1, 2, 1), core.Quarantined, false)
		},
	})
}

func TestQueueWithReaders(t *testing.T) {
	cases(t, map[string]func(*node){
		"a newer reader does not overtake a writer": func(n *node) {
			n.granted(take(1, 1, 1, shared), 0)
			n.waits(take(2, 2, 1), 0)
			n.waits(take(3, 3, 1, shared), 1)
			n.rejected(acquire(4, 1, shared), core.Contended, true)
			n.notifies(release(1, 1), turn(2, 1, 0), next(3, 1))
			n.granted(take(2, 2, 1), 1)
		},
		"adjacent readers at the head share a turn": func(n *node) {
			n.granted(take(1, 1, 1), 1)
			n.waits(take(2, 2, 1, shared), 0)
			n.waits(take(3, 3, 1, shared), 1)
			n.waits(take(4, 4, 1), 2)
			n.waits(take(5, 5, 1, shared), 3)
			n.notifies(release(1, 1), turn(2, 1, 1), turn(3, 1, 1), next(4, 1))
			n.granted(take(3, 3, 1, shared), 2)
			if a := n.granted(take(2, 2, 1, shared), 2); a.Readers != 2 {
				t.Errorf("%d readers, want 2", a.Readers)
			}
			n.waits(take(5, 5, 1, shared), 1)
			n.notifies(release(2, 1))
			n.notifies(release(3, 1), turn(4, 1, 2), next(5, 1))
		},
		"a demotion admits waiting readers": func(n *node) {
			n.granted(take(1, 1, 1), 1)
			n.waits(take(2, 2, 1, shared), 0)
			n.notifies(acquire(1, 2, convert, shared), turn(2, 1, 1))
			n.granted(take(2, 2, 1, shared), 2)
		},
	})
}
