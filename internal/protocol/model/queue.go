package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file specifies a key's queue, which serves waiters in order. Without it, a client that retries quickly could
// starve the others. For example, B and C wait while A holds the key. A's release gives B a turn, which reserves the key
// for B, and notifies it. If B does not request its vote within its Claim, a later request removes its entry and gives C
// the turn. Consecutive readers at the front get their turns together.

// Entry is a waiter in a key's queue. During its turn, only this waiter can be granted a vote, but
// a turn is not itself a vote. Because a queue can only cause rejections, a bug in it cannot
// violate mutual exclusion or token order.
type Entry struct {
	Owner  core.Owner
	Mode   core.Mode
	Ticket int64         // the same at every store; the queue is ordered by ticket and ID
	Until  Time          // when the entry expires unless it is refreshed
	Claim  time.Duration // how long a turn of this waiter lasts
	Turn   Time          // end of the current turn; 0 if there is none
}

func byTicket(a, b Entry) int {
	return cmp.Or(cmp.Compare(a.Ticket, b.Ticket), a.Owner.ID.Compare(b.Owner.ID))
}

// queueIndex returns the index of id in the queue, or -1.
func (k *KeyState) queueIndex(id core.ID) int {
	return slices.IndexFunc(k.Queue, func(e Entry) bool { return e.Owner.ID == id })
}

// HasWaiter reports whether id has an entry in the queue. k may be nil.
func (k *KeyState) HasWaiter(id core.ID) bool { return k != nil && k.queueIndex(id) >= 0 }

// enqueue inserts e in ticket order, replacing any entry with the same ID. A waiter with an older
// ticket may displace the head even during the head's turn, because a turn guarantees nothing.
func (k *KeyState) enqueue(e Entry) {
	if i := k.queueIndex(e.Owner.ID); i >= 0 {
		if k.Queue[i].Ticket == e.Ticket {
			e.Turn = k.Queue[i].Turn
			k.Queue[i] = e
			return
		}
		k.Queue = slices.Delete(k.Queue, i, i+1)
	}
	i, _ := slices.BinarySearchFunc(k.Queue, e, byTicket)
	k.Queue = slices.Insert(k.Queue, i, e)
}

// dequeue removes the entry of id, and reports whether there was one.
func (k *KeyState) dequeue(id core.ID) bool {
	i := k.queueIndex(id)
	if i >= 0 {
		k.Queue = slices.Delete(k.Queue, i, i+1)
	}
	return i >= 0
}

// front returns how many entries at the head of the queue could be granted now: one
// writer, or all readers before the first writer.
func (k *KeyState) front() int {
	switch {
	case len(k.Queue) == 0 || (len(k.Votes) > 0 && k.readers() == 0):
		return 0
	case k.Queue[0].Mode == core.Shared:
		if i := slices.IndexFunc(k.Queue, func(e Entry) bool { return e.Mode == core.Exclusive }); i >= 0 {
			return i
		}
		return len(k.Queue)
	case len(k.Votes) > 0:
		return 0
	}
	return 1
}

// assignTurns gives a turn to the entries at the front of the queue, ends all other turns, and
// removes waiters whose turn expired unused. The sender of the current request gets a new turn,
// which is reported in the response instead of a notification.
func (c *call) assignTurns() {
	n := c.state
	notified := false
	front := 0
	if c.rec.Standing == Voting {
		front = n.front()
	}
	for i := 0; i < front; {
		e := &n.Queue[i]
		switch {
		case c.isWaiting(e):
			e.Turn = c.now.Add(e.Claim)
		case e.Turn == 0:
			e.Turn, notified = c.now.Add(e.Claim), true
			c.notify(core.Wake{Kind: core.WakeTurn, Owner: e.Owner, Counter: c.counter()})
		case e.Turn <= c.now:
			n.Queue = slices.Delete(n.Queue, i, i+1)
			front = n.front()
			continue
		}
		i++
	}
	for i := front; i < len(n.Queue); i++ {
		n.Queue[i].Turn = 0
	}
	if notified && front < len(n.Queue) && !c.isWaiting(&n.Queue[front]) {
		// If the turn is not used, the next waiter finds out by polling.
		after := n.Queue[front-1].Claim
		c.notify(core.Wake{Kind: core.WakeNext, Owner: n.Queue[front].Owner, After: after})
	}
}

// isWaiting reports whether the request joins the queue and e belongs to its sender.
func (c *call) isWaiting(e *Entry) bool {
	return c.req.Verb == core.Acquire && c.req.Wait.Queued() && e.Owner == c.req.Owner
}

// counter returns a lower bound for the next token.
func (c *call) counter() int64 {
	if !c.state.Known {
		return c.rec.firstToken()
	}
	return c.state.Counter
}

// newTicket returns a ticket behind all waiters, even if theirs came from a clock that is ahead.
func (c *call) newTicket() int64 {
	if q := c.state.Queue; len(q) > 0 {
		return max(int64(c.now), q[len(q)-1].Ticket+1)
	}
	return int64(c.now)
}

// wait executes an Acquire that may join the queue. WaitTake is granted if it is the owner's turn;
// WaitQueue is never granted.
func (c *call) wait(own *Vote) core.Response {
	n, r := c.state, &c.req
	ticket := r.Ticket
	if i := n.queueIndex(r.Owner.ID); ticket == 0 && i >= 0 {
		ticket = n.Queue[i].Ticket
	}
	if ticket == 0 {
		ticket = c.newTicket()
	}
	token := c.nextToken(r.Mode)
	if token >= core.TokenLimit {
		return exhausted()
	}
	if own != nil { // left by an earlier attempt; a waiter must not hold votes that others need
		n.remove(r.Owner.ID)
		n.Last, c.ended = core.PreviousReleased, true
	}
	n.enqueue(Entry{Owner: r.Owner, Mode: r.Mode, Ticket: ticket, Until: c.now.Add(r.Keep), Claim: r.Claim})
	c.assignTurns()
	rank := n.queueIndex(r.Owner.ID)
	hasTurn := n.Queue[rank].Turn > 0
	if hasTurn && r.Wait == core.WaitTake {
		a := c.storeVote(Vote{Mode: r.Mode, Token: token}, r.Mode == core.Exclusive)
		a.Ticket = ticket
		return a
	}
	a := c.rejectQueued(r.Mode)
	a.Ticket, a.Rank = ticket, rank
	if hasTurn {
		a.Outcome = core.Ready
		a.Token = c.counter()
		a.Left = r.Claim
	}
	return a
}

// rejectQueued returns a rejection caused by another vote or by waiters ahead.
func (c *call) rejectQueued(mode core.Mode) core.Response {
	if b := c.state.blocker(c.req.Owner.ID, mode); b != nil {
		return c.contended(b)
	}
	a := c.reject(core.Contended)
	if q := c.state.Queue; len(q) > 0 && q[0].Turn > 0 {
		a.Left = max(q[0].Turn.Sub(c.now), 0)
	}
	return a
}

// overtakesWaiter reports whether a request that does not queue would overtake a waiter.
func (c *call) overtakesWaiter() bool {
	return slices.ContainsFunc(c.state.Queue, func(e Entry) bool { return e.Owner.ID != c.req.Owner.ID })
}
