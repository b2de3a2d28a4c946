package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/model"
)

// Checker identifies an invariant.
type Checker uint8

// Exclusion and Sharing require clocks that run at nearly the same rate. Order and Unique hold
// regardless of the clocks.
const (
	Exclusion  Checker = iota // two clients simultaneously believe that they hold a lock exclusively
	Sharing                   // a reader and a writer simultaneously believe that they hold a lock
	Order                     // a token is not above that of an earlier lease
	Unique                    // two exclusive leases have the same token
	Fence                     // a resource that checks tokens accepted a write of an earlier holder
	Remaining                 // a client relies on its lease for longer than the TTL allows
	LeftBehind                // a store retains state of an owner that has finished
	Stray                     // a held lease has left a vote above its token in a store
	AfterEnd                  // an ended lease or a closed Locker is still active
	Messages                  // an acquisition sends too many messages, or concurrent ones to one store
	Progress                  // after the faults, a client does not get the lock or a store does not vote
	Starved                   // a client waits for longer than the configuration allows
	checkers
)

var checkerNames = [checkers]string{
	"exclusion", "sharing", "order", "unique", "fence", "remaining", "left behind", "stray vote", "after the end", "messages", "progress", "starved",
}

func (c Checker) String() string { return checkerNames[c] }

// Violation describes a violated invariant.
type Violation struct {
	Checker Checker
	At      time.Duration
	Key     int // -1 if it concerns no key
	Text    string
}

func (v Violation) String() string { return v.At.String() + " " + v.Checker.String() + ": " + v.Text }

// keyState is the global state of a key, which no client can observe.
type keyState struct {
	name              string
	ranking           []int
	tokens            map[int64]int // maps the token of each exclusive lease to its serial number
	maxToken          int64         // highest token held so far
	maxExclusiveToken int64         // highest token of an exclusive lease so far
	holders           []*Lease      // leases whose client believes, or believed until a moment ago, that it holds the lock
	fence             int64         // the highest token that the fenced resource has seen
	fencedBegan       time.Duration // the latest acquisition start among the accepted writes
	unfencedBegan     time.Duration // likewise for the unfenced resource
}

// checkValidity records until when the client considers the lease valid, and checks that time.
func (l *Lease) checkValidity() {
	until := l.m.Until()
	if until == l.validUntil {
		return
	}
	w := l.c.w
	grew, before := until > l.validUntil, l.validUntil
	l.validUntil = until
	if until == -core.Never {
		l.stopHolding()
		return
	}
	if grew && before > 0 && before <= l.c.Now() {
		w.violate(AfterEnd, l.key, "lease %d of client %d is held again after it expired", l.serial, l.c.id)
	}
	l.until = l.c.clock.due(until)
	if l.acquired == never {
		l.acquired, l.token = w.now, l.m.Quorum().Token()
	}
	k := w.keys[l.key]
	if !l.holding {
		l.holding = true
		k.holders = append(k.holders, l)
	}
	if grew {
		l.validitySentAt = l.lastSentAt
		l.checkRemaining(until)
		w.checkExclusion(k, l)
	}
}

func (l *Lease) stopHolding() {
	if !l.holding {
		return
	}
	l.holding = false
	k := l.c.w.keys[l.key]
	k.holders = slices.DeleteFunc(k.holders, func(o *Lease) bool { return o == l })
}

// checkExclusion checks that no other client believes that it holds a conflicting lock.
func (w *World) checkExclusion(k *keyState, l *Lease) {
	if !w.exclusion || l.until <= w.now {
		return
	}
	for _, o := range k.holders {
		if o == l || o.until <= w.now || o.mayOverlap() || l.mayOverlap() {
			continue
		}
		switch {
		case o.mode == core.Exclusive && l.mode == core.Exclusive:
			w.violate(Exclusion, l.key, "lease %d of client %d and lease %d of client %d both hold %s, until %v and %v",
				o.serial, o.c.id, l.serial, l.c.id, k.name, o.until, l.until)
		case o.mode == core.Exclusive || l.mode == core.Exclusive:
			w.violate(Sharing, l.key, "lease %d of client %d (%v) and lease %d of client %d (%v) both hold %s",
				o.serial, o.c.id, o.mode, l.serial, l.c.id, l.mode, k.name)
		}
	}
}

// checkRemaining checks that the client does not rely on its lease for too long (I7),
// judged by the requests that it has sent.
func (l *Lease) checkRemaining(until clock.Instant) {
	w := l.c.w
	allowed := l.attemptStart.Add(l.ttl - w.drift(l.ttl))
	if l.extended > 0 {
		allowed = max(allowed, l.extended.Add(l.extendTTL-w.drift(l.extendTTL)))
	}
	if until > allowed {
		w.violate(Remaining, l.key, "lease %d of client %d remains valid for %v longer than its TTL allows", l.serial, l.c.id, until.Sub(allowed))
	}
}

func (w *World) drift(ttl time.Duration) time.Duration {
	return ttl/million*time.Duration(w.cfg.DriftPPM) + w.cfg.DriftFixed
}

// checkToken checks the order of tokens when a lease has been acquired.
func (w *World) checkToken(l *Lease) {
	k := w.keys[l.key]
	above := l.priorExclusiveToken
	if l.mode == core.Exclusive {
		above = l.priorToken
		if other, taken := k.tokens[l.token]; taken && w.order {
			w.violate(Unique, l.key, "leases %d and %d share token %s", other, l.serial, Token(l.token))
		}
		k.tokens[l.token] = l.serial
		k.maxExclusiveToken = max(k.maxExclusiveToken, l.token)
	}
	if l.token <= above && w.order {
		w.violate(Order, l.key, "lease %d of client %d has token %s, but token %s was held before the acquisition started", l.serial, l.c.id, Token(l.token), Token(above))
	}
	k.maxToken = max(k.maxToken, l.token)
}

// checkRequest checks a request of a lease before it is sent.
func (l *Lease) checkRequest(now clock.Instant, call *core.Call) {
	w := l.c.w
	r := &call.Req
	if r.Wait == core.WaitQueue {
		l.polls++
	} else {
		l.calls++
	}
	// A request may have been caused by an event that also ended the lease, so the stage
	// before the event counts as well.
	stage, before := l.m.Stage(), l.stage
	switch {
	case l.c.closed && !l.releasing:
		w.violate(AfterEnd, l.key, "client %d sends %v to %s after its locker was closed", l.c.id, r.Verb, StoreName(call.Store))
	case l.isUnsolicited(stage, before, call):
		w.violate(AfterEnd, l.key, "lost lease %d sends an unsolicited %v to %s", l.serial, r.Verb, StoreName(call.Store))
	case r.Verb != core.Release && r.Verb != core.ReadStep && !maySend(stage) && !maySend(before) && !(r.Wait == core.WaitQueue && (stage == core.StageWaiting || before == core.StageWaiting)):
		w.violate(AfterEnd, l.key, "lease %d is %s but sends %v/%v to %s", l.serial, stageNames[stage], r.Verb, r.Kind, StoreName(call.Store))
	}
	for i := range l.pending {
		if l.pending[i].store == call.Store {
			w.violate(Messages, l.key, "lease %d has two concurrent calls to %s", l.serial, StoreName(call.Store))
		}
	}
	switch {
	case r.Verb == core.Acquire && (r.Kind == core.New || r.Kind == core.Force) && r.Wait != core.WaitQueue && l.beginsAttempt(r, before, stage) && l.attemptStart != now:
		l.attempt, l.attemptStart, l.lastSentAt = l.m.Quorum().Attempt(), now, w.now
		w.reportOf(l).Attempts++
	case (r.Verb == core.Extend && !l.m.Quorum().Promoting() || r.Kind == core.Convert) && stage == core.StageHeld && l.extended != now:
		l.extended, l.extendTTL, l.lastSentAt = now, r.TTL, w.now
		l.rounds++
	case r.Verb == core.Acquire && r.Kind == core.Repair && stage == core.StageHeld && l.inUndecidedRound():
		l.extended, l.extendTTL, l.lastSentAt = now, r.TTL, w.now // a round may consist of repairs alone
	}
}

func (l *Lease) inUndecidedRound() bool {
	active, won := l.m.Quorum().RoundState()
	return active && !won
}

// isUnsolicited reports whether a lost lease sends an unsolicited request. It is still allowed to
// release an earlier attempt, or a vote that arrived too late to count.
func (l *Lease) isUnsolicited(stage, before core.Stage, call *core.Call) bool {
	lost := stage == core.StageLost && before == core.StageLost && !l.releasing && !l.c.closing
	return lost && call.Req.Owner.Attempt == l.m.Quorum().Attempt() && !l.grantsAbove.Has(call.Store)
}

func maySend(s core.Stage) bool { return s == core.StageAsking || s == core.StageHeld }

// finish makes the final checks.
func (w *World) finish() {
	w.report.Elapsed, w.report.Hash = w.now, w.hash
	if w.cfg.Open || len(w.report.Violations) > 0 || !w.healed {
		w.report.Hash = w.hash
		return
	}
	if !w.recovered() {
		w.violate(Progress, -1, "%v after the last fault: %s", w.now-w.cfg.Duration, w.describeUnrecovered())
		w.report.Hash = w.hash
		return
	}
	w.touchKeysAfterClockSteps()
	w.now += 2*w.cfg.MaxTTL + 2*w.cfg.MaxTTL/10
	for i := range w.nodes {
		n := &w.nodes[i]
		if !w.serving(i) {
			continue // no client uses it any more
		}
		// During a membership change, a store may lose its data after all clients have closed, so
		// that only the operator notices.
		if n.store.Record.Quarantine() != "" && w.cfg.Latest == nil {
			w.violate(Progress, -1, "store %s does not vote", StoreName(i))
		}
		for key, k := range w.keys {
			state := n.store.Peek(k.name)
			if left := state.Live(&n.store.Record, w.cfg.MaxTTL, n.time(w.now)); len(left) > 0 {
				w.violate(LeftBehind, key, "%d votes remain in store %s long after the run ended", len(left), StoreName(i))
			}
		}
	}
	w.report.Hash = w.hash
}

// touchKeysAfterClockSteps simulates a request for every key at stores whose clock went back. Such a
// store shortens the vote of a crashed client at the next request for its key, and the recovery
// phase does not send one to every store.
func (w *World) touchKeysAfterClockSteps() {
	for i := range w.nodes {
		n := &w.nodes[i]
		if !slices.ContainsFunc(w.plan.Faults, func(f Fault) bool { return f.Kind == ClockStep && f.Amount < 0 && f.Stores.Has(i) }) {
			continue
		}
		for _, k := range w.keys {
			if state := n.store.Look(k.name); state != nil {
				state.Live(&n.store.Record, w.cfg.MaxTTL, n.time(w.now))
			}
		}
	}
}

// checkLeftovers checks that no store retains state of a lease that has finished.
func (w *World) checkLeftovers(l *Lease) {
	n := w.cfg.Stores
	if limit := int(l.m.Quorum().Attempt()+1)*n*(n+17) + (l.rounds+1)*3*n; l.calls > limit {
		w.violate(Messages, l.key, "lease %d sent %d messages in %d attempts, but the limit is %d", l.serial, l.calls, l.m.Quorum().Attempt(), limit)
	}
	w.checkPolls(l)
	if !l.clean || w.cfg.Unsteady {
		return // if clocks jump, a tombstone may expire too soon
	}
	for i := range w.nodes {
		node := &w.nodes[i]
		if node.lostDataAt >= l.began || (l.orphans | l.dropped).Has(i) {
			continue // the store lost the release; or the vote is an orphan, which expires by itself
		}
		if v := l.vote(node); v != nil && v.Until > node.time(w.now) {
			w.violate(LeftBehind, l.key, "lease %d has ended but still has a vote in store %s", l.serial, StoreName(i))
		}
		if l.isQueued(node) {
			w.violate(LeftBehind, l.key, "lease %d has ended but is still queued in store %s", l.serial, StoreName(i))
		}
	}
}

// checkStray checks, on release, that the lease has removed all known late votes above its token.
func (w *World) checkStray(l *Lease) {
	if _, _, idle := l.m.Quorum().ReleaseState(); !idle || l.m.Stage() != core.StageHeld || len(l.pending) > 0 || w.zone != nil || w.cfg.Unsteady || w.cfg.Doubles || l.set.Members != nil {
		return
	}
	l.grantsAbove &^= l.m.Quorum().Unreleased()
	for i := range w.nodes {
		node := &w.nodes[i]
		if node.lostDataAt >= l.began || !l.grantsAbove.Has(i) || l.orphans.Has(i) {
			continue
		}
		q := l.m.Quorum()
		if v := l.vote(node); v != nil && v.Token > q.Token() && !q.Votes().Has(i) && v.Until > node.time(w.now) {
			w.violate(Stray, l.key, "lease %d has token %s, but its vote in store %s has token %s",
				l.serial, Token(q.Token()), StoreName(i), Token(v.Token))
		}
	}
}

// vote returns the lease's vote in a store, from any attempt, or nil.
func (l *Lease) vote(n *node) *model.Vote {
	state := n.store.Look(l.c.w.keys[l.key].name)
	if state == nil {
		return nil
	}
	for i := range state.Votes {
		if v := &state.Votes[i]; v.Owner.ID == l.id {
			return v
		}
	}
	return nil
}

// checkLateGrant checks that a delayed request does not revive a finished lease. A request that
// outlives the tombstone may leave an orphaned vote, which delays other clients but is safe.
func (w *World) checkLateGrant(l *Lease, store int, sent time.Duration) {
	switch {
	case w.outlivesTombstone(sent):
		l.orphans = l.orphans.With(store)
	case l.dead || l.dropped.Has(store) || !l.retired || !l.clean || w.cfg.Unsteady || w.nodes[store].lostDataAt >= l.began:
	default:
		w.violate(LeftBehind, l.key, "store %[2]s granted a vote to lease %[1]d, which has ended", l.serial, StoreName(store))
	}
}

// checkWait checks how long an acquisition has waited.
func (w *World) checkWait(l *Lease) {
	if took := w.now - l.began; w.cfg.Longest > 0 && took > w.cfg.Longest {
		w.violate(Starved, l.key, "lease %d of client %d waited for %v", l.serial, l.c.id, took)
	}
}

// checkPolls checks that a lease has not polled the queues too often.
func (w *World) checkPolls(l *Lease) {
	waited := w.now - l.began
	if limit := (2 + int(waited/(50*time.Millisecond))) * 2 * w.cfg.Stores; l.polls > limit {
		w.violate(Messages, l.key, "lease %d polled the queue %d times, but the limit is %d in %v", l.serial, l.polls, limit, waited)
	}
}

// isQueued reports whether any attempt of the lease is in the store's queue.
func (l *Lease) isQueued(n *node) bool {
	state := n.store.Look(l.c.w.keys[l.key].name)
	return state != nil && slices.ContainsFunc(state.Queue, func(e model.Entry) bool {
		return e.Owner.ID == l.id && e.Until > n.time(l.c.w.now)
	})
}

// outlivesTombstone reports whether a request was delayed for about as long as a tombstone lasts.
func (w *World) outlivesTombstone(sent time.Duration) bool {
	life := w.cfg.MaxTTL
	if ch := w.cfg.Change; ch != nil {
		life = w.ttlLimit(ch.Joint) // the shorter MaxTTL
	}
	return w.now > sent+life-life/10
}

// beginsAttempt reports whether a request is the first of an attempt. A request that is sent by
// the event which ended its attempt is not, although the lease may be queued with the
// next attempt already.
func (l *Lease) beginsAttempt(r *core.Request, before, stage core.Stage) bool {
	attempt := l.m.Quorum().Attempt()
	yielded := r.Owner.Attempt != attempt && l.c.w.cfg.Bugs&core.BugOneOwner == 0
	return attempt != l.attempt && !yielded || before == core.StageWaiting && stage == core.StageAsking
}

// describeUnrecovered lists the clients and stores that have not recovered.
func (w *World) describeUnrecovered() string {
	var parts []string
	for _, c := range w.clients {
		for _, l := range c.leases {
			parts = append(parts, fmt.Sprintf("lease %d of client %d is %s", l.serial, c.id, stageNames[l.m.Stage()]))
		}
		for s, r := range c.refills {
			if r != nil {
				parts = append(parts, fmt.Sprintf("client %d has not recovered store %s", c.id, StoreName(s)))
			}
		}
	}
	if len(parts) > 6 {
		parts = append(parts[:6], fmt.Sprintf("and %d more", len(parts)-6))
	}
	return strings.Join(parts, "; ")
}

var stageNames = [...]string{"waiting", "acquiring", "held", "rolling back", "failed", "lost", "released"}

// After a forced takeover, the previous holder briefly believes that it still holds the lock.
// Mutual exclusion does not apply to these two clients, but token order does. The checkers also
// require that the previous holder cannot renew without its quorum. It therefore learns of the
// loss by the time its lease expires, which restores mutual exclusion.

// forcedAcquire is the effect of a forced acquisition on other owners in one store.
type forcedAcquire struct {
	evictedVotes []model.Vote // restored by the ForceSpares mutant
	evicted      []core.ID
}

// beginForce records whose votes a request is about to remove, or returns nil.
func (w *World) beginForce(n *node, req *core.Request) *forcedAcquire {
	if req.Kind != core.Force || req.Verb != core.Acquire {
		return nil
	}
	t := &forcedAcquire{}
	if state := n.store.Look(req.Key); state != nil {
		for _, v := range state.Live(&n.store.Record, w.cfg.MaxTTL, n.time(w.now)) {
			if v.Owner.ID != req.Owner.ID {
				t.evictedVotes, t.evicted = append(t.evictedVotes, v), append(t.evicted, v.Owner.ID)
			}
		}
	}
	return t
}

// markEvicted marks the leases that have lost a vote.
func (t *forcedAcquire) markEvicted(w *World, n *node, req *core.Request) {
	for _, c := range w.clients {
		for _, l := range c.leases {
			if slices.Contains(t.evicted, l.id) {
				l.votesTakenAt = w.now
			}
		}
	}
	if state := n.store.Look(req.Key); w.cfg.Mutant.Has(ForceSpares) && state != nil {
		state.Forced = nil
		state.Votes = append(state.Votes, t.evictedVotes...)
		slices.SortFunc(state.Votes, func(a, b model.Vote) int { return a.Owner.ID.Compare(b.Owner.ID) })
	}
}

// mayOverlap reports whether a lease may overlap with another: since its last round it has
// lost votes by force, and has no quorum left.
func (l *Lease) mayOverlap() bool {
	w := l.c.w
	if l.votesTakenAt == 0 || l.votesTakenAt < l.validitySentAt {
		return false
	}
	if l.set.Members != nil || w.zone != nil {
		return true // quorums of nested and changing sets are not examined
	}
	var left core.Set
	for i := range w.nodes {
		if v := l.vote(&w.nodes[i]); v != nil && v.Until > w.nodes[i].time(w.now) {
			left = left.With(i)
		}
	}
	return !l.set.Rule.Met(left)
}
