package core_test

import (
	"fmt"

	"github.com/quorumlock/quorum/internal/core"
)

// acquired checks C1 and, if the scope requests it, C2.
func (st *state) acquired(sc *scope, i int) error {
	c := &st.clients[i]
	c.token = c.q.Token()
	least := c.writer
	if c.q.Mode() == core.Exclusive {
		least, c.wrote = c.any, c.token
	}
	if c.token <= least {
		return fmt.Errorf("C1: client %s acquired token %d, but token %d was acquired before it started", letter(i), c.token, least)
	}
	for j := range sc.modes {
		o := &st.clients[j]
		if j == i || o.token == 0 {
			continue
		}
		alone := c.q.Mode() == core.Exclusive
		if o.token == c.token && (alone || o.wrote == c.token) {
			return fmt.Errorf("C1: clients %s and %s both acquired token %d", letter(i), letter(j), c.token)
		}
		if sc.exclusion && o.holds() && (alone || o.q.Mode() == core.Exclusive) {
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
		c.any, c.writer = max(c.any, st.clients[j].token), max(c.writer, st.clients[j].wrote)
	}
}

// checkCleanup checks clients that are done: one that failed or released must have left
// nothing in a store, and one that holds the lock must count exactly the votes that are not above its token.
func (st *state) checkCleanup(sc *scope) error {
	for i := range sc.modes {
		c := &st.clients[i]
		phase := c.q.Phase()
		released := c.q.ReleaseState().Quiet
		if !c.started || !released || phase == core.PhaseAcquiring || phase == core.PhaseLost {
			continue
		}
		if active, _ := c.q.RoundState(); active {
			continue
		}
		if phase == core.PhaseHeld && st.left.Unknown < sc.left.Unknown || c.hasMessageInFlight(st, i) {
			continue
		}
		for s := range st.nodes {
			for _, v := range st.nodes[s].name.Votes {
				// A vote from before a promotion may remain at a store that the promotion
				// did not reach, until the next round repairs it.
				older := sc.left.Promote > 0 && v.Owner.Attempt < c.q.Attempt()
				if int(v.Owner.ID[0]) == i+1 && !(phase == core.PhaseHeld && (older || c.q.Votes().Has(s) == (v.Token <= c.q.Token()))) {
					return fmt.Errorf("cleanup: client %s has finished, but its vote remains at store %c", letter(i), 'a'+s)
				}
			}
		}
	}
	return nil
}

// hasMessageInFlight reports whether a message of the client is still in flight.
func (c *client) hasMessageInFlight(st *state, i int) bool {
	for s := range c.calls {
		if c.calls[s].req != nil {
			return true
		}
	}
	for _, p := range st.delayed {
		if p.req != nil && p.from == i {
			return true
		}
	}
	return false
}
