package sim

import (
	"slices"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// lingeringRequest is a request that waits in a store for its owner's turn.
type lingeringRequest struct {
	index int32 // of the message
	owner core.ID
}

// mustLinger reports whether the store delays a request that has just arrived.
func (n *node) mustLinger(m *message) bool {
	if m.req.Linger == 0 || m.lingered {
		return false
	}
	state := n.store.View(m.req.Key)
	awaitsTurn := func(e model.Entry) bool { return e.Owner.ID == m.req.Owner.ID && e.Turn == 0 }
	return state != nil && slices.ContainsFunc(state.Queue, awaitsTurn)
}

// linger delays a request until its owner's turn, or for as long as the request allows.
func (n *node) linger(sim *Simulation, index int32) {
	m := &sim.messages[index]
	m.lingered = true
	r := &lingeringRequest{index: index, owner: m.req.Owner.ID}
	n.lingering = append(n.lingering, r)
	sim.push(event{at: sim.now + m.req.Linger, kind: hook, fn: func() {
		n.resume(sim, func(other *lingeringRequest) bool { return other == r })
	}})
}

// resumeOnTurn ends the delay of the requests whose turn has come.
func (n *node) resumeOnTurn(sim *Simulation, wakes []core.Wake) {
	for _, w := range wakes {
		if w.Kind == core.WakeTurn {
			n.resume(sim, func(r *lingeringRequest) bool { return r.owner == w.Owner.ID })
		}
	}
}

// resume lets the matching requests arrive again, which exposes them to the faults that have begun since.
func (n *node) resume(sim *Simulation, matches func(*lingeringRequest) bool) {
	for _, r := range n.lingering {
		if matches(r) {
			sim.push(event{at: sim.now, kind: arrive, index: r.index})
		}
	}
	n.lingering = slices.DeleteFunc(n.lingering, matches)
}
