package sim

import (
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// workingChange is a change that performs its own [core.ChangeWork]. The simulation has no values, and
// clients end the quarantines of added stores, so only a readmission takes requests. It omits the second
// quarantine, which matters only if outdated clients have a shorter MaxTTL.
type workingChange struct {
	*core.SetChange
	cfg                 core.SetChangeConfig
	calls               []core.Call
	seq                 uint32 // of the last readmission; it counts down, unlike that of the change
	pending, readmitted core.Mask
}

func (c *workingChange) AppendCalls(calls []core.Call) []core.Call {
	calls, c.calls = append(calls, c.calls...), nil
	return c.SetChange.AppendCalls(calls)
}

func (c *workingChange) Wake(now clock.Instant) {
	c.SetChange.Wake(now)
	c.beginWork(now)
}

func (c *workingChange) OnResponse(now clock.Instant, store int, seq uint32, a core.Response) {
	if seq != c.seq || !c.pending.Has(store) {
		c.SetChange.OnResponse(now, store, seq, a)
		c.beginWork(now)
		return
	}
	if a.Outcome == core.Granted {
		c.readmitted = c.readmitted.With(store)
	}
	if c.pending = c.pending.Without(store); c.pending == 0 {
		c.WorkDone(now, c.readmitted)
	}
}

func (c *workingChange) beginWork(now clock.Instant) {
	switch work, stores := c.Work(); {
	case work == core.WorkNone || c.pending != 0:
	case work != core.WorkReadmit:
		c.WorkDone(now, stores)
	default:
		c.seq, c.pending, c.readmitted = c.seq-1, stores, 0
		for i, m := range c.Responses() {
			if stores.Has(i) {
				r := c.cfg.Request
				r.Verb, r.Limit, r.Serve = core.Serve, c.cfg.CallLimit, &core.ServeRequest{From: m.Sets, To: core.FingerprintsOf(c.cfg.Joint)}
				c.calls = append(c.calls, core.Call{Store: i, Seq: c.seq, Req: r})
			}
		}
	}
}
