package core_test

import (
	"fmt"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// This file has the invariants of the search in search_test.go, except those on a single call. C1 (fencing
// tokens increase) and C2 (mutual exclusion) are defined in docs/design/guarantees.md.

// excuse records why a lease may have missed a later holder: it has added a vote above its token, and a
// store that could have reported that holder was silent in a successful round.
type excuse struct {
	unheard  bool // a call has failed or timed out in the latest round
	lapsed   bool // the same happened in the last successful round before it
	used     bool // a round has succeeded with this excuse, so the votes may be proven wrongly
	informed bool // a store has reported a Force, which ends the excuse
	// regranted excuses only a promotion, which does not compare tokens: a delayed request has obtained a vote.
	regranted bool
}

func (e excuse) applies() bool { return e.used && !e.informed }

// checkEvent checks an acquisition or renewal that an event of client i has completed. before is the
// client's Quorum before the event.
func (st *state) checkEvent(sc *scope, i int, before *core.Quorum) error {
	c := &st.clients[i]
	becameHeld := before.Phase() == core.PhaseAcquiring && c.q.Phase() == core.PhaseHeld
	promotionUndone := before.Promoting() && c.q.Failure() != core.FailureNone
	if becameHeld && !promotionUndone {
		if before.Promoting() {
			if err := st.checkPromotion(sc, i); err != nil {
				return err
			}
		}
		c.recordToken()
		if err := st.checkAcquisition(sc, i); err != nil {
			return err
		}
	}
	_, wonBefore := before.RoundState()
	if _, won := c.q.RoundState(); !won || wonBefore {
		return nil
	}
	if e := &c.excuse; (e.unheard || e.lapsed) && c.hasVoteAboveToken() {
		e.used = true
	}
	if c.stale && !st.counterDropped(sc) && !c.excuse.applies() {
		return fmt.Errorf("client %s renewed in a round that began after a higher token was acquired", letter(i))
	}
	return nil
}

// counterDropped reports whether a store has dropped the counter. It keeps one for ten minutes beyond its lease, so
// all earlier leases have then expired, which the frozen clocks of the search do not reflect.
func (st *state) counterDropped(sc *scope) bool { return st.left.Drop < sc.left.Drop }

// checkPromotion checks that no writer has held the lock between the shared lease of client i and its promotion.
func (st *state) checkPromotion(sc *scope, i int) error {
	c := &st.clients[i]
	if c.excuse.applies() || c.excuse.regranted || st.counterDropped(sc) {
		return nil
	}
	for j := range sc.modes {
		if wrote := st.clients[j].wrote; c.token < wrote && wrote < c.q.Token() {
			return fmt.Errorf("client %s was promoted from token %d after client %s wrote with token %d", letter(i), c.token, letter(j), wrote)
		}
	}
	return nil
}

func (c *client) hasVoteAboveToken() bool {
	for s := range nodes {
		if c.q.View(s).Token > c.q.Token() {
			return true
		}
	}
	return false
}

// checkAcquisition checks C1 and, if the scope requests it, C2.
func (st *state) checkAcquisition(sc *scope, i int) error {
	c := &st.clients[i]
	exclusive := c.q.Mode() == core.Exclusive
	least := c.priorWrite
	if exclusive {
		least = c.priorToken
	}
	if c.token <= least {
		return fmt.Errorf("C1: client %s acquired token %d, but token %d was acquired before it started", letter(i), c.token, least)
	}
	for j := range sc.modes {
		other := &st.clients[j]
		if j == i || other.token == 0 {
			continue
		}
		eitherWrote := exclusive || other.wrote == c.token
		if other.token == c.token && eitherWrote {
			return fmt.Errorf("C1: clients %s and %s both acquired token %d", letter(i), letter(j), c.token)
		}
		modesConflict := exclusive || other.q.Mode() == core.Exclusive
		if sc.exclusion && other.holds() && modesConflict {
			return fmt.Errorf("C2: clients %s and %s both hold the lock", letter(i), letter(j))
		}
	}
	return nil
}

// holds reports whether a client considers the lock held. During a promotion it is still a reader.
func (c *client) holds() bool { return c.q.Phase() == core.PhaseHeld || c.q.Promoting() }

// recordTokenFloor records the tokens that a starting acquisition must exceed.
func (st *state) recordTokenFloor(sc *scope, i int) {
	c := &st.clients[i]
	for j := range sc.modes {
		c.priorToken = max(c.priorToken, st.clients[j].token)
		c.priorWrite = max(c.priorWrite, st.clients[j].wrote)
	}
}

// recordToken records the token of a completed acquisition.
func (c *client) recordToken() {
	c.token = c.q.Token()
	if c.q.Mode() == core.Exclusive {
		c.wrote = c.token
	}
}

// superseded reports whether a client that conflicts with client i has acquired a higher token.
func (st *state) superseded(sc *scope, i int) bool {
	c := &st.clients[i]
	for j := range sc.modes {
		conflicting := st.clients[j].wrote
		if c.q.Mode() == core.Exclusive {
			conflicting = st.clients[j].token
		}
		if conflicting > c.token {
			return true
		}
	}
	return false
}

// checkCleanup checks clients that are done: one that failed or released must have left
// nothing in a store, and one that holds the lock must count exactly the votes that are not above its token.
func (st *state) checkCleanup(sc *scope) error {
	for i := range sc.modes {
		if !st.cleanupDue(sc, i) {
			continue
		}
		for s := range st.nodes {
			for _, v := range st.nodes[s].key.Votes {
				if clientOf(v.Owner) == i && !st.clients[i].mayKeep(sc, s, v) {
					return fmt.Errorf("cleanup: client %s has finished, but its vote remains at store %c", letter(i), 'a'+s)
				}
			}
		}
	}
	return nil
}

// cleanupDue reports whether client i has finished its work and must know where it has votes.
func (st *state) cleanupDue(sc *scope, i int) bool {
	c := &st.clients[i]
	busy := !c.q.ReleaseState().Quiet || c.inRound() || st.hasMessageInFlight(i)
	if !c.started || busy {
		return false
	}
	switch c.q.Phase() {
	case core.PhaseAcquiring, core.PhaseLost:
		return false
	case core.PhaseHeld:
		return st.left.Unknown == sc.left.Unknown // a call without a response may have left a vote
	}
	return true
}

// mayKeep reports whether the client's vote v may remain at store s.
func (c *client) mayKeep(sc *scope, s int, v model.Vote) bool {
	if c.q.Phase() != core.PhaseHeld {
		return false
	}
	// A vote from before a promotion may remain at a store that the promotion
	// did not reach, until the next round repairs it.
	if sc.left.Promote > 0 && v.Owner.Attempt < c.q.Attempt() {
		return true
	}
	// A repair restores a vote that a failed promotion has converted, with the higher token.
	restored := sc.left.Promote > 0 && c.q.View(s).Token == v.Token
	mustCount := v.Token <= c.q.Token() || restored
	return c.q.Votes().Has(s) == mustCount
}

// hasMessageInFlight reports whether client i has a call or a delayed request in flight.
func (st *state) hasMessageInFlight(i int) bool {
	for _, p := range st.delayed {
		if p.req != nil && p.from == i {
			return true
		}
	}
	return st.clients[i].hasCallInFlight()
}
