package simpage

import (
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// arrow is a request from a client to a store, or its response.
type arrow struct {
	event         int // index of the event that ends it
	client, store int
	response      bool
	from, to      time.Duration
	lost          bool
	verb          core.Verb
	outcome       core.Outcome // set for responses
	futile        bool         // a repeated release that no server received
}

// background reports whether the message is a futile retry or belongs to store recovery.
func (a *arrow) background() bool { return a.futile || a.verb == core.ReadStep || a.verb == core.Raise }

// arrows finds the start and end of each message.
func arrows(t *sim.Trace) []arrow {
	type call struct {
		sent    sim.Event
		carried time.Duration // when it was last executed, or 0
		repeats bool          // an earlier release of the lease was sent to the same store
	}
	type vote struct{ lease, store int }
	released := map[vote]bool{}
	var out []arrow
	calls := map[uint64]*call{}
	for i := range t.Events {
		e := &t.Events[i]
		if e.What == sim.Sent {
			calls[e.Msg] = &call{sent: *e}
			if e.Verb == core.Release {
				v := vote{e.Lease, e.Store}
				calls[e.Msg].repeats, released[v] = released[v], true
			}
			continue
		}
		c := calls[e.Msg]
		if c == nil || e.Store < 0 {
			continue
		}
		a := arrow{event: i, client: e.Client, store: e.Store, from: c.sent.At, to: e.At, verb: c.sent.Verb}
		switch {
		case e.What == sim.Lost && !e.Response:
			a.lost = true
			a.to = max(a.to, a.from+t.Plan.Noise.Base)
		case e.What == sim.Lost:
			a.response = true
			a.lost = true
			a.from = c.carried
		case e.What == sim.Carried:
			c.carried = e.At
		case e.What == sim.Answered:
			if c.carried == 0 { // no server received it
				a.futile = c.repeats
				middle := a.from + (a.to-a.from)/2
				there := a
				there.to = middle
				out = append(out, there)
				c.carried = middle
			}
			a.response = true
			a.from = c.carried
			a.outcome = e.Outcome
		default:
			continue
		}
		out = append(out, a)
	}
	return out
}
