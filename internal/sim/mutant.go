package sim

import (
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// Mutant is a set of bugs to inject into the stores, the driver or the environment, as core.Bugs
// is for the protocol. Tests enable each one to prove that a checker detects it.
type Mutant uint32

// The injectable bugs.
const (
	NoTombstones           Mutant = 1 << iota // a store ignores tombstones
	ForgetsUnseen                             // a store that has lost everything votes immediately
	RollbackUndetected                        // a store that may have lost its latest writes votes immediately
	ShortQuarantine                           // a quarantine ends immediately
	ExtendRevives                             // extending an expired vote creates a new one
	ReleaseTakesAll                           // releasing an attempt also releases later ones
	RaiseWithoutReading                       // a store ends its quarantine without the steps of the others
	DisjointQuorums                           // the strategy allows two quorums without a common store
	CallsWithoutLimit                         // calls never time out
	FenceIgnoresTokens                        // the resource does not check tokens
	RecoveriesOutliveClose                    // a closed Locker continues its recoveries
	NestedSetRollsBack                        // a nested set releases and repairs by itself, like a lease
	ReadersDuringWriter                       // a store admits readers while a writer holds the lock
	TwinsUndetected                           // a client counts one server twice if it has two names
	OwnersRepeat                              // every owner has the same ID: violates an assumption
	PromotesDespiteReaders                    // a store promotes a reader while others read
	DemotesUnmarked                           // after a demotion, a store forgets that there was a writer
	TurnsNeverEnd                             // an unused turn never expires
	QueueHeadNotReplaced                      // an older waiter does not replace the head of the queue
	ForceKeepsVotes                           // a forced acquisition leaves the other votes in place
	NoRepairs                                 // missing votes are never repaired; this is safe, but leases are lost sooner
	WholeSteps                                // a raise rounds up to the next step
	Redlock                                   // there are no tokens, repairs or recoveries; see [RedlockMutant]
)

var mutantNames = [...]string{
	"no tombstones", "forgets unseen", "rolls back unseen", "quarantine over at once",
	"extension revives", "release takes all", "leaves quarantine unread", "disjoint quorums", "calls without limit",
	"fence looks away", "refills outlive close", "a composite rolls back by itself", "shares with all",
	"twins unseen", "owners repeat", "promotes beside readers", "demotes unmarked", "turns never end", "a turn is kept from older waiters", "force spares the others",
	"no repairs", "raises by whole steps", "redlock",
}

// Has reports whether the set includes a bug.
func (m Mutant) Has(bug Mutant) bool { return m&bug != 0 }

// apply executes a request on a store with the injected bugs.
func (m Mutant) apply(sim *Simulation, n *node, msg *message) (core.Response, []core.Wake) {
	req, now := msg.req, n.time(sim.now)
	if m.Has(NoRepairs) && req.Kind == core.Repair {
		return core.Response{Outcome: core.Contended}, nil
	}
	if m.Has(WholeSteps) {
		req.Raise.Ceiling = 0
	}
	if m.Has(NoTombstones) {
		req.Entomb = false
	}
	if m.Has(ShortQuarantine) {
		n.store.Record.End = min(n.store.Record.End, now)
	}
	if m.Has(ReleaseTakesAll) && req.Verb == core.Release {
		req.Owner.Attempt = 1 << 30
	}
	if m.Has(RaiseWithoutReading) {
		req.Raise.Step, req.Raise.Ceiling = 0, 0
		if req.Verb == core.Raise {
			n.store.Record.Step, n.store.Record.Base = 0, 0
		}
	}
	if m.Has(PromotesDespiteReaders) && req.Kind == core.Convert && req.Mode == core.Exclusive {
		req.Kind = core.Force
	}
	if m.Has(ReadersDuringWriter) && req.Mode == core.Shared && req.Verb == core.Acquire {
		req.Kind = core.Force
		a, wakes := n.store.ApplyWithWakes(req, now)
		a.Mode = core.Shared
		return a, wakes
	}
	ticket := req.Ticket
	if req.Wait.Queued() && n.store.View(req.Key) != nil {
		m.applyToQueue(n.store.View(req.Key), &req)
	}
	a, wakes := n.store.ApplyWithWakes(req, now)
	if m.Has(QueueHeadNotReplaced) && ticket > 0 {
		a.Ticket = ticket
	}
	demotes := req.Kind == core.Convert && req.Mode == core.Shared
	if m.Has(DemotesUnmarked) && demotes && a.Outcome == core.Granted {
		n.store.View(req.Key).Writer = false
	}
	if m.Has(ExtendRevives) && req.Verb == core.Extend && a.Outcome == core.NotHeld {
		req.Verb = core.Acquire
		a = n.store.Apply(req, now)
		if a.Outcome == core.Granted {
			a.Token = req.Floor
		}
	}
	return a, wakes
}

// applyToQueue applies the injected bugs to a queue request.
func (m Mutant) applyToQueue(state *model.KeyState, req *core.Request) {
	if m.Has(TurnsNeverEnd) {
		for i := range state.Queue {
			if e := &state.Queue[i]; e.Turn > 0 {
				e.Turn = e.Until
			}
		}
	}
	if m.Has(QueueHeadNotReplaced) && len(state.Queue) > 0 {
		head := &state.Queue[0]
		othersTurn := head.Turn > 0 && head.Owner.ID != req.Owner.ID
		if othersTurn && head.Ticket > req.Ticket {
			req.Ticket = head.Ticket + 1
		}
	}
}

// SkipsQuarantine reports whether the bugs let a store vote immediately after a fault of this kind.
func (m Mutant) SkipsQuarantine(k FaultKind) bool {
	switch k {
	case Forget, Flush:
		return m.Has(ForgetsUnseen)
	case Restart, RollBack:
		return m.Has(RollbackUndetected)
	}
	return false
}

// hideDataLoss applies the bugs that hide a possible data loss. before is the store's voting state
// before the fault.
func (m Mutant) hideDataLoss(sim *Simulation, f *Fault, n *node, before model.VotingState) {
	switch {
	case !m.SkipsQuarantine(f.Kind):
	case f.Kind == Forget || f.Kind == Flush:
		n.store = model.NewStore(n.store.Record.Member, n.store.Server, n.store.Record.Run, n.time(sim.now))
	case f.Kind == Restart:
		n.store.Record.Standing = before
	case n.snapshot != nil:
		n.store.Record.Standing = n.snapshot.Record.Standing
	}
}
