package model

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file specifies how a store executes a request. Requests can be delayed, duplicated and reordered, and none of that
// may give a key two holders. For example, attempt 1 of an owner times out, and attempt 2 is granted a vote with the
// key's next token. If the Acquire or the Release of attempt 1 arrives afterwards, it is rejected and the vote stays. A
// duplicate of attempt 2 only extends that vote.
//
// The counter is the highest token that the store has granted for a key, and a floor is the lowest token that a request
// accepts. The step and the base are the store's lower bounds for new tokens (record.go). A tombstone rejects the
// requests of an attempt that has been released.

// Apply executes one request, updating rec and state, and returns the response. It implements every
// verb of the protocol. state may be nil if [OfRecord] is true for the verb.
//
// An out-of-range request has no effect and returns Undelivered with a reason, so that the
// sender's error is not mistaken for contention.
func Apply(rec *Record, state *KeyState, req core.Request, now Time) core.Response {
	a, _ := ApplyWithWakes(rec, state, req, now)
	return a
}

// ApplyWithWakes is like Apply, but also returns the notifications for the key's watchers, in order.
func ApplyWithWakes(rec *Record, state *KeyState, req core.Request, now Time) (core.Response, []core.Wake) {
	c := call{rec: rec, state: state, req: req, now: now}
	a := c.execute()
	if c.settled {
		c.assignTurns()
		if c.ended && (len(state.Queue) == 0 || req.Kind == core.Force) {
			c.notify(core.Wake{Kind: core.WakeChanged})
		}
	}
	return a, c.wakes
}

func (c *call) execute() core.Response {
	rec, req, now := c.rec, &c.req, c.now
	switch req.Verb {
	case core.Release:
		return c.release()
	case core.ReadSets:
		return core.Response{Outcome: core.Granted, Sets: rec.Sets()}
	case core.Serve:
		return rec.serve(req, now)
	}
	// Check the fingerprint first, so that another set's MaxTTL cannot shorten this set's
	// quarantine or votes.
	if !rec.Admits(req.Set) {
		return c.mismatch()
	}
	if req.MaxTTL <= 0 {
		return invalid(fmt.Sprintf("MaxTTL %v is not positive", req.MaxTTL))
	}
	if rec.Serving == 0 { // the first request binds the store to its set
		rec.Serves[0], rec.Serving = req.Set, 1
	}
	rec.settle(req.MaxTTL, now)
	switch req.Verb {
	case core.ReadStep:
		return rec.readStep(now)
	case core.Raise:
		return rec.raise(req, now)
	}
	c.settle(req.MaxTTL)
	if reason := c.outOfRange(); reason != "" {
		return invalid(reason)
	}
	if req.Verb == core.Extend {
		return c.extend()
	}
	return c.acquire()
}

// OfRecord reports whether a verb concerns only the store's record rather than a key.
func OfRecord(v core.Verb) bool { return v >= core.ReadStep }

// call is a request that is being executed.
type call struct {
	rec   *Record
	state *KeyState
	req   core.Request // a pointer would move the request to the heap
	now   Time

	settled bool // expired state has been removed from the key
	ended   bool // a vote or a blocking queue entry was removed
	wakes   []core.Wake
}

func (c *call) notify(w core.Wake) { c.wakes = append(c.wakes, w) }

func (c *call) settle(maxTTL time.Duration) {
	live := len(c.state.Votes)
	c.state.settle(c.rec, maxTTL, c.now)
	c.settled, c.ended = true, len(c.state.Votes) < live
}

// outOfRange describes what is invalid about the TTL, floor or queue fields, or returns "". The
// floor's limit is relative to the clock and the base. It must not be relative to the step,
// because a floor advances the step, and repeated requests could then exhaust the tokens.
func (c *call) outOfRange() string {
	r := &c.req
	maxFloor := min(max(c.now.step()<<core.StepBits, c.rec.Base)+core.FloorReach, core.TokenLimit-1)
	validQueueFields := r.Ticket >= 0 && 0 < r.Keep && r.Keep <= core.KeepMax && 0 < r.Claim && r.Claim <= r.TTL
	switch {
	case r.TTL <= 0 || r.TTL > r.MaxTTL:
		return fmt.Sprintf("TTL %v is not between 0 and MaxTTL %v", r.TTL, r.MaxTTL)
	case r.Floor < 0 || r.Floor > maxFloor:
		return fmt.Sprintf("floor %d is not between 0 and %d", r.Floor, maxFloor)
	case r.Verb != core.Acquire:
	case r.Kind == core.Repair && r.Floor == 0:
		return "a repair requires a token"
	case r.Wait.Queued() && !validQueueFields:
		return fmt.Sprintf("invalid queue request: ticket %d must not be negative, keep %v must be in (0, %v], and claim %v must be in (0, TTL %v]",
			r.Ticket, r.Keep, core.KeepMax, r.Claim, r.TTL)
	}
	return ""
}

func (c *call) acquire() core.Response {
	r := &c.req
	own := c.state.vote(r.Owner.ID)
	keepsToken := r.Kind == core.Repair || (r.Kind == core.Convert && r.Mode != core.Exclusive)
	switch {
	case c.rec.Standing == Quarantined && !keepsToken: // such a store issues no tokens, but serves all other requests
		a := c.reject(core.Quarantined)
		a.Left = c.rec.quarantineRemaining(c.now)
		return a
	case own != nil && own.Owner.Attempt > r.Owner.Attempt, c.state.hasTombstone(r.Owner), c.state.superseded(r.Owner):
		// The request is stale: its sender has since made another attempt or released.
		return c.reject(core.Contended)
	}
	switch r.Kind {
	case core.Repair:
		return c.repair(own)
	case core.Convert:
		return c.convert(own)
	case core.Force:
		return c.grantNew(own, core.Exclusive)
	}
	if own != nil && own.Owner == r.Owner {
		return c.extendVote(own)
	}
	if r.Wait.Queued() {
		return c.wait(own)
	}
	return c.grantNew(own, r.Mode)
}

// grantNew grants a new vote if no other owner holds or is waiting for the key.
func (c *call) grantNew(own *Vote, mode core.Mode) core.Response {
	force := c.req.Kind == core.Force
	token := c.nextToken(mode)
	same := own != nil && own.Owner == c.req.Owner
	switch {
	case !force && (c.state.blocker(c.req.Owner.ID, mode) != nil || c.overtakesWaiter()):
		a := c.rejectQueued(mode)
		a.Ticket = c.newTicket()
		return a
	case token >= core.TokenLimit && !same:
		return exhausted()
	}
	if force {
		evictsOthers := len(c.state.Votes) > 1 || (len(c.state.Votes) == 1 && own == nil)
		c.ended = c.ended || evictsOthers
		c.state.removeOthers(c.req.Owner.ID, c.req.Label, c.now.Add(c.req.MaxTTL))
		if same {
			return c.extendVote(c.state.vote(c.req.Owner.ID))
		}
	}
	return c.storeVote(Vote{Mode: mode, Token: token}, mode == core.Exclusive)
}

// repair adds a lease that a quorum of other stores has confirmed. It issues no token, and rejects
// one below the counter, so that the holder learns that it may have been replaced.
func (c *call) repair(own *Vote) core.Response {
	token := c.req.Floor
	mode := c.req.Mode
	if own != nil && own.Owner == c.req.Owner {
		mode = own.Mode
	}
	if b := c.state.blocker(c.req.Owner.ID, mode); b != nil {
		return c.contended(b)
	}
	if c.state.Known && c.state.Counter > token {
		return c.reject(core.Contended) // another owner has since been granted a vote
	}
	return c.storeVote(Vote{Mode: mode, Token: token}, mode == core.Exclusive)
}

// convert changes the mode of an earlier attempt's vote.
func (c *call) convert(own *Vote) core.Response {
	switch {
	case own == nil:
		return c.reject(core.NotHeld)
	case own.Owner == c.req.Owner:
		return c.extendVote(own)
	case c.req.Mode == core.Shared:
		// The token is unchanged. The counter remains marked as a writer's, so new readers get a higher
		// token.
		c.ended = c.ended || own.Mode == core.Exclusive
		return c.storeVote(Vote{Mode: core.Shared, Token: max(own.Token, c.req.Floor)}, c.state.Writer)
	}
	if b := c.state.blocker(c.req.Owner.ID, core.Exclusive); b != nil {
		return c.contended(b)
	}
	token := c.nextToken(core.Exclusive)
	if token >= core.TokenLimit {
		return exhausted()
	}
	return c.storeVote(Vote{Mode: core.Exclusive, Token: token}, true)
}

// extend extends exactly this owner's vote and raises its token to the floor. The ownership check
// and the raise must be atomic for a confirmed token to be a valid fencing token.
func (c *call) extend() core.Response {
	own := c.state.vote(c.req.Owner.ID)
	if own == nil || own.Owner != c.req.Owner {
		return c.reject(core.NotHeld)
	}
	own.Token = max(own.Token, c.req.Floor)
	c.raiseCounter(own.Token, own.Mode == core.Exclusive)
	return c.extendVote(own)
}

// release removes the owner's vote and queue entry. It also accepts clients of a set that the
// store has left, because they can remove only their own state.
func (c *call) release() core.Response {
	r := &c.req
	maxTTL := max(r.MaxTTL, 0)
	if c.rec.hasSet(r.Set) && maxTTL > 0 {
		c.rec.settle(maxTTL, c.now)
	} else {
		maxTTL = 0
	}
	c.settle(maxTTL)
	own := c.state.vote(r.Owner.ID)
	held := own != nil && own.Owner.Attempt <= r.Owner.Attempt
	if held {
		c.state.remove(r.Owner.ID)
		c.state.Last, c.ended = core.PreviousReleased, true
	}
	if i := c.state.queueIndex(r.Owner.ID); i >= 0 && c.state.Queue[i].Owner.Attempt <= r.Owner.Attempt {
		held = c.state.dequeue(r.Owner.ID)
		c.ended = c.ended || len(c.state.Votes) == 0 // unqueued waiters cannot overtake the queue, so they are notified when it empties
	}
	if r.Entomb {
		c.state.addTombstone(r.Owner, c.now.Add(r.MaxTTL).Add(r.Limit))
	}
	if !held {
		return c.reject(core.NotHeld)
	}
	return core.Response{Outcome: core.Granted, Previous: c.state.Last, Readers: c.state.readers()}
}

// nextToken returns the token for a new vote. Each writer gets a new one. Readers share a
// token until the next writer comes, and the first reader after a writer gets a new one.
func (c *call) nextToken(mode core.Mode) int64 {
	counter := c.counter()
	if mode == core.Exclusive || c.state.Writer {
		return max(counter+1, c.req.Floor, c.rec.Base+1)
	}
	return max(counter, c.req.Floor, c.rec.Base, 1)
}

// raiseCounter raises the counter to a granted token. writer indicates an exclusive grant.
func (c *call) raiseCounter(token int64, writer bool) {
	n := c.state
	if !n.Known {
		n.Known = true
		n.Counter, n.Writer = c.rec.firstToken(), false
	}
	switch {
	case token > n.Counter:
		n.Counter, n.Writer = token, writer
	case token == n.Counter && writer:
		n.Writer = true
	}
	c.rec.followCounter(n.Counter, c.now)
}

// storeVote records v as the owner's vote, replacing that of an earlier attempt. The new vote
// does not end before the old one would have.
func (c *call) storeVote(v Vote, writer bool) core.Response {
	v.Owner, v.Label = c.req.Owner, c.req.Label
	v.Since = c.now
	if own := c.state.vote(v.Owner.ID); own != nil {
		v.Until = own.Until
		if v.Mode == own.Mode {
			v.Since = own.Since
		}
	}
	c.raiseCounter(v.Token, writer)
	return c.extendVote(c.state.put(v))
}

// extendVote extends the vote to at least the requested TTL, and keeps the counter beyond the vote's
// expiry.
func (c *call) extendVote(v *Vote) core.Response {
	v.Until = max(v.Until, c.now.Add(c.req.TTL))
	c.state.Keep = max(c.state.Keep, v.Until.Add(core.CounterRest))
	c.state.dequeue(v.Owner.ID) // the owner is no longer a waiter
	return core.Response{
		Outcome:  core.Granted,
		Mode:     v.Mode,
		Previous: c.state.Last,
		Token:    v.Token,
		TTL:      v.Until.Sub(c.now),
		Readers:  c.state.readers(),
		Ticket:   int64(c.now),
	}
}

// contended returns a rejection caused by another owner's vote.
func (c *call) contended(by *Vote) core.Response {
	a := c.reject(core.Contended)
	a.Mode, a.Left = by.Mode, by.Until.Sub(c.now)
	if !a.Forced {
		a.Label = by.Label
	}
	return a
}

// reject returns a rejection, which also reports whether the store has state for the owner.
func (c *call) reject(o core.Outcome) core.Response {
	a := core.Response{
		Outcome: o,
		Clean:   c.clean(),
		Token:   c.state.Counter,
		Readers: c.state.readers(),
	}
	if label, ok := c.state.forcedBy(c.req.Owner.ID); ok {
		a.Forced, a.Label = true, label
	}
	return a
}

// clean reports whether the store has no state for the request's owner.
func (c *call) clean() bool {
	return c.state.vote(c.req.Owner.ID) == nil && c.state.queueIndex(c.req.Owner.ID) < 0
}

func (c *call) mismatch() core.Response {
	return core.Response{
		Outcome: core.Mismatch,
		Clean:   c.state != nil && c.clean(),
		Sets:    c.rec.Sets(),
		Reason:  fmt.Sprintf("it serves %s and was asked for the set %016x: do all clients list the same stores, strategy and MaxTTL?", c.rec.Sets(), c.req.Set),
	}
}

func invalid(reason string) core.Response {
	return core.Response{Outcome: core.Undelivered, Reason: reason}
}

func exhausted() core.Response {
	return invalid(fmt.Sprintf("fencing tokens are exhausted (limit %d)", core.TokenLimit))
}
