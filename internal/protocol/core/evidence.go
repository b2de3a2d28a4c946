package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// A rejection does not prove that the lock is held. For example, the first waiter in a store's queue has crashed, and
// the store reserves the free lock for it until its turn expires. This file tells the Locker what the responses to a
// failed acquisition show, so that it can repeat the acquisition or withhold ErrHeld.

// evidence summarizes the responses to all attempts of a lease.
type evidence struct {
	responded Mask // the stores that granted a vote, or would if the key were free
	restarted Mask // the stores that have responded without a result; see [Lease.RestartCall]
	voted     bool // a store has granted a vote, even after the attempt had ended
	holder    bool // a store has reported the vote of another owner
}

// note records the response to an Acquire.
func (e *evidence) note(cfg *Config, store int, a Response) {
	if a.Outcome == Granted || a.Outcome.mustWait() {
		e.responded = e.responded.With(store)
	}
	e.voted = e.voted || a.Outcome == Granted || a.Share.Split
	e.holder = e.holder || (a.Outcome == Contended && !rejectedByQueue(a, TurnWait(cfg.CallLimit)))
}

// TurnWait returns how long a single attempt waits for the turns of other clients to end. The duration of a turn
// does not depend on the caller's timeout, so the wait outlasts the usual turn even if that timeout is short.
func TurnWait(callLimit time.Duration) time.Duration { return max(2*callLimit, 3*claimMin) }

// rejectedByQueue reports whether only the store's queue has caused a rejection. A vote without a label
// looks like a turn, so whatever outlasts longestTurn counts as a vote.
func rejectedByQueue(a Response, longestTurn time.Duration) bool {
	return a.Ticket > 0 && a.Label == "" && a.Readers == 0 && a.Left <= longestTurn
}

// MetOnlyQueues reports whether stores have responded to an acquisition, and none of them has reported another
// owner's vote.
func (l *Lease) MetOnlyQueues() bool { return l.evidence.responded != 0 && !l.evidence.holder }

// lookForHolder handles a rejection of a waiter that has met only other waiters. It may have arrived between
// two holders, and its next poll may be due only after its wait has ended. It therefore polls after half of the
// remaining time. A counter that has advanced reveals a hold that fell between two polls.
func (l *Lease) lookForHolder(now clock.Instant, p *queuePlace, a Response) {
	if !l.MetOnlyQueues() {
		return
	}
	if grantedToOther := p.counter > 0 && a.Token > p.counter && !l.evidence.voted; grantedToOther {
		l.evidence.holder = true
		return
	}
	p.counter = a.Token
	end := min(l.waitUntil, l.cancelAt)
	if half := end.Sub(now) / 2; end != Never && half >= max(l.roundTrip(), pauseMin) {
		p.pollAt = min(p.pollAt, now.Add(half))
	}
}

// RestartedOnQuorum reports whether an acquisition has restarted a call, and a quorum of stores has responded to it.
func (l *Lease) RestartedOnQuorum() bool {
	return l.evidence.restarted != 0 && l.cfg.Rule.Met(l.evidence.responded|l.evidence.restarted)
}

// HeardTooFew reports whether stores have responded to an acquisition, but too few to tell a held lock from
// an outage.
func (l *Lease) HeardTooFew() bool {
	responded := l.evidence.responded
	return responded != 0 && !l.cfg.Rule.Met(responded) && !l.q.ruledOutByRejections()
}

// ConfirmsMismatch reports whether the sets that the stores serve show that a client of the set own is configured
// incorrectly. An empty store adopts the set of its first client, so it is no evidence for that set. Only a
// membership change makes a store serve own together with another set or the behind flag. The stores that reject
// own have then missed that change, and [CatchUp] updates them.
func ConfirmsMismatch(isQuorum func(Mask) bool, own Fingerprint, readings []SetsResponse) bool {
	var admitting, silent Mask
	changed := false
	for i, r := range readings {
		if !r.Responded {
			silent = silent.With(i)
		} else if r.Sets.IsEmpty() || r.Sets.Has(own) {
			admitting = admitting.With(i)
			changed = changed || (r.Sets.Has(own) && r.Sets != FingerprintsOf(own))
		}
	}
	if !isQuorum(admitting) {
		return !isQuorum(admitting | silent)
	}
	return !changed && admitting != Full(len(readings))
}
