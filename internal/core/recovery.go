package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// RefillConfig is the configuration of a Refill.
type RefillConfig struct {
	Rule      *Rule // of the set that the store is a direct member of
	Store     int   // the store in quarantine
	Request   Request
	CallLimit time.Duration
	ScanLimit time.Duration // additional time for a call that scans a store's counters
	// Unused lets stores leave quarantine early if all responding stores prove that they are
	// unused. It must not be set for a nested set.
	Unused bool
	Bugs   Bugs
}

// RefillStage is the state of a Refill.
type RefillStage uint8

// The stages.
const (
	RefillChecking RefillStage = iota // querying the store itself
	RefillResting                     // waiting for the quarantine to end, or for other stores
	RefillReading                     // reading the other stores' high-water marks
	RefillRaising
	RefillRechecking // about to query the store again, because another client may be raising it
	RefillDone
)

// refillPause is the retry interval of a Refill that cannot make progress.
const refillPause = time.Second

// recheckPause is the initial delay before a Refill that finds another store voting checks whether
// another client is raising all stores. The delay doubles each time.
const recheckPause = 25 * time.Millisecond

// Refill ends the quarantine of a store that may have lost votes and counters. Once the store
// reports that its quarantine period has elapsed, Refill reads the highest tokens of a quorum of
// the other stores and raises the store just above them, or to the clock if that is higher. The
// store therefore never grants a token below one that it confirmed and lost.
//
// The other stores must be read after the period has elapsed. Until then, a lease may still be
// confirmed with a vote that the store granted before it lost its data.
//
// A new store looks like one that lost all its data. Some servers can prove that they granted no
// vote that may still be held. If all responding stores prove this, Refill ends their quarantines
// immediately. It does not if any store has a record of votes, because an unused server may be a
// spare that replaced one that did vote. One Refill must raise all the stores, because the other
// stores' Refills may find that some already vote.
//
// Any client may run a Refill, and concurrent Refills are safe: a raise identifies the quarantine
// that it ends, and the store rejects it in any other.
type Refill struct {
	cfg         RefillConfig
	stage       RefillStage
	calls       []Call
	seq         uint32
	wakeAt      clock.Instant
	endsAt      clock.Instant      // end of the store's quarantine period
	quarantines [MaxMembers]string // the quarantine that each store reported
	raised      Set                // the stores that are raised
	answered    Set                // responded in this stage, or timed out
	voting      Set                // reported that they are not in quarantine
	unused      Set                // reported that they are in quarantine and unused
	read        Set                // reported their step
	others      Set                // reported a configuration mismatch
	over        Set                // reported that their quarantine period has elapsed
	scanned     Set                // their counters need no further scan during this quarantine
	step        int64
	ceiling     int64         // the highest bound that was read during this quarantine
	exact       bool          // the store supports ceilings
	overdue     time.Duration // time since the quarantine period elapsed
	stuckSince  clock.Instant
	alone       bool
	stuck       bool
	quarantined bool
	early       bool          // the store is unused, and its quarantine period has not elapsed
	recheck     time.Duration // the last pause of RefillRechecking
}

// NewRefill returns a Refill that has sent nothing yet.
func NewRefill(cfg RefillConfig) *Refill { return &Refill{cfg: cfg, wakeAt: Never} }

// Stage returns the state of the refill.
func (f *Refill) Stage() RefillStage { return f.stage }

// Alone reports whether the store was raised without a quorum of others, because none was
// possible or none responded in time. The order of tokens then depends on the servers' clocks.
func (f *Refill) Alone() bool { return f.alone }

// Stuck reports whether the store remains in quarantine because an unresponsive store could still
// complete a quorum.
func (f *Refill) Stuck() bool { return f.stuck }

// Mismatched reports whether the store remains in quarantine because another store serves a different set.
func (f *Refill) Mismatched() bool { return f.stage == RefillResting && f.others != 0 && !f.early }

// Quarantined reports whether the store was found to be in quarantine.
func (f *Refill) Quarantined() bool { return f.quarantined }

// Left returns the minimum remaining time in quarantine, unless the set turns out to be unused.
func (f *Refill) Left(now clock.Instant) time.Duration { return max(f.endsAt, f.wakeAt).Sub(now) }

// Calls returns and clears the calls to send now.
func (f *Refill) Calls() []Call { return f.AppendCalls(nil) }

// Next returns when Wake is due, or Never.
func (f *Refill) Next() clock.Instant { return f.wakeAt }

// Start checks whether the store is in quarantine.
func (f *Refill) Start(now clock.Instant) {
	f.startStage(now, RefillChecking)
	f.voting, f.unused, f.read, f.others, f.over, f.step = 0, 0, 0, 0, 0, 0
	f.send(f.cfg.Store, ReadStep, RaiseOrder{})
}

// Wake handles the timers that are due.
func (f *Refill) Wake(now clock.Instant) {
	if now < f.wakeAt {
		return
	}
	switch f.stage {
	case RefillResting, RefillRechecking:
		f.Start(now)
	case RefillReading: // stop waiting for the remaining stores
		f.answered = Full(f.cfg.Rule.N())
		f.decide(now)
	case RefillChecking:
		if !f.quarantined {
			f.finish() // no response, and no sign of a quarantine
			return
		}
		f.pause(now, refillPause)
	case RefillRaising:
		f.pause(now, refillPause)
	}
}

// Answer handles the result of a call.
func (f *Refill) Answer(now clock.Instant, store int, seq uint32, a Answer) {
	if seq != f.seq || f.answered.Has(store) {
		return
	}
	f.answered = f.answered.With(store)
	switch f.stage {
	case RefillChecking:
		f.onOwnAnswer(now, a)
	case RefillReading:
		f.onReading(now, store, a)
	case RefillRaising:
		switch {
		case a.Outcome == NotHeld: // another client has already raised it
			f.quarantined = f.quarantined && store != f.cfg.Store
		case a.Outcome != Granted:
			f.raised = f.raised.Without(store)
		}
		switch {
		case f.raised&^f.answered != 0:
		case f.raised.Has(f.cfg.Store):
			f.finish()
		default:
			f.pause(now, refillPause)
		}
	}
}

func (f *Refill) onOwnAnswer(now clock.Instant, a Answer) {
	if a.Outcome == Granted {
		f.quarantined = a.Step.Quarantine != ""
	}
	switch {
	case a.Outcome != Granted && !f.quarantined:
		f.finish() // no response, and no sign of a quarantine
	case a.Outcome != Granted:
		f.pause(now, refillPause)
	case a.Step.Quarantine == "":
		f.finish()
	default:
		f.endsAt = now.Add(max(a.Left, time.Millisecond))
		f.early = !a.Step.Over && f.cfg.Unused && a.Step.Unused
		if !a.Step.Over && !f.early && !f.cfg.Bugs.has(BugEarlyStepRead) {
			f.pause(now, f.endsAt.Sub(now))
			return
		}
		f.readOthers(now, a)
	}
}

// readOthers reads the other stores. own is the response of the store in quarantine.
func (f *Refill) readOthers(now clock.Instant, own Answer) {
	if f.quarantines[f.cfg.Store] != own.Step.Quarantine {
		// The counters that the store still has stay in force, so they need no scan.
		f.stuck, f.ceiling, f.scanned = false, 0, Set(0).With(f.cfg.Store)
	}
	f.overdue, f.exact = own.Step.Overdue, own.Step.Clock > 0
	f.startStage(now, RefillReading)
	if f.exact && !f.early {
		f.wakeAt = f.wakeAt.Add(f.cfg.ScanLimit)
	}
	for i := range f.cfg.Rule.N() {
		if i != f.cfg.Store {
			f.send(i, ReadStep, RaiseOrder{})
		}
	}
	f.answered = f.answered.With(f.cfg.Store)
	f.onReading(now, f.cfg.Store, own)
}

func (f *Refill) onReading(now clock.Instant, store int, a Answer) {
	if a.Outcome == Granted {
		f.read = f.read.With(store)
		f.step = max(f.step, a.Step.Step)
		f.noteBound(store, a.Step)
		if a.Step.Over {
			f.over = f.over.With(store)
		}
		f.quarantines[store] = a.Step.Quarantine
		switch {
		case a.Step.Quarantine == "":
			f.voting = f.voting.With(store)
		case a.Step.Unused:
			f.unused = f.unused.With(store)
		}
	} else if a.Outcome == Mismatch {
		f.others = f.others.With(store)
	}
	f.decide(now)
}

// noteBound includes a store's tokens in the ceiling. One scan per store and quarantine is
// enough, because tokens that are confirmed later do not depend on a lost vote.
func (f *Refill) noteBound(store int, s StepReading) {
	switch {
	case !f.exact:
	case f.scanned.Has(store), f.early:
		f.ceiling = max(f.ceiling, s.Floor())
	default:
		f.ceiling = max(f.ceiling, s.DistinctBound())
		if s.Ceiling > 0 && s.Clock > 0 { // a nested set has no clock, and no record to read without a scan
			f.scanned = f.scanned.With(store)
		}
	}
}

// decideUnused ends the quarantines of all stores if they prove that the set is new. Otherwise it
// schedules another check, because another client may be about to end them or an unresponsive
// store may return.
func (f *Refill) decideUnused(now clock.Instant) {
	used := (f.read != f.unused || f.others != 0) && !f.cfg.Bugs.has(BugUsedElsewhere) // a store may remember votes
	switch {
	case used && f.recheck < refillPause/4:
		f.recheck = max(2*f.recheck, recheckPause)
		f.startStage(now, RefillRechecking)
		f.wakeAt = now.Add(f.recheck)
	case !used && f.answered != Full(f.cfg.Rule.N()):
	case !used && f.cfg.Rule.Met(f.unused):
		f.raise(now, f.unused, RaiseOrder{Step: f.step, Alone: true, Unused: true})
	default:
		f.pause(now, min(f.endsAt.Sub(now), refillPause))
	}
}

// decide raises the store once a quorum of the others has been read or is known to be impossible.
// It waits for an unresponsive store that could complete a quorum, because that store may know
// higher tokens. The wait is limited to another MaxTTL; otherwise a permanently failed store would
// block all locks until an operator intervened.
func (f *Refill) decide(now clock.Instant) {
	if f.early {
		f.decideUnused(now)
		return
	}
	rule := f.cfg.Rule
	all := f.answered == Full(rule.N())
	silent := Full(rule.N()).Without(f.cfg.Store) &^ f.read
	stores, order := Set(0).With(f.cfg.Store), RaiseOrder{Step: f.step}
	switch {
	case rule.Met(f.voting):
	case !all:
		return
	case f.others != 0:
		// A store is configured for a different set, whose clients may hold locks. Either the list of stores was
		// extended without a membership change, or a change has retired this set. The store that lost
		// its data must not complete a quorum for it.
		f.pause(now, refillPause)
		return
	case rule.Met(f.voting|silent) && !f.waitedEnough(now):
		f.pause(now, refillPause)
		return
	case f.step == 0 && !rule.Met(f.voting|silent):
		// All stores that respond are empty, and they leave quarantine together. If one left
		// first, the others would mistake it for a used store and wait for unresponsive ones.
		if silent != 0 && rule.Met(f.read) && !rule.Met(f.voting|f.over) {
			f.pause(now, refillPause)
			return
		}
		stores, order.Alone = stores|f.over, true
	default:
		order.Alone = true
	}
	f.alone, f.stuck = order.Alone, false
	f.raise(now, stores, order)
}

// raise ends the quarantines that the given stores reported.
func (f *Refill) raise(now clock.Instant, stores Set, order RaiseOrder) {
	f.startStage(now, RefillRaising)
	f.raised = stores
	for i := range f.cfg.Rule.N() {
		if stores.Has(i) {
			order.Quarantine, order.Ceiling = f.quarantines[i], f.ceiling
			f.send(i, Raise, order)
		}
	}
}

// waitedEnough reports whether the wait for unresponsive stores has timed out. If the store
// reports when its quarantine period elapsed, a newly started process need not repeat the wait.
func (f *Refill) waitedEnough(now clock.Instant) bool {
	if !f.stuck {
		f.stuck, f.stuckSince = true, now
	}
	return max(f.overdue, now.Sub(f.stuckSince)) >= f.cfg.Request.MaxTTL
}

func (f *Refill) finish() { f.stage, f.wakeAt = RefillDone, Never }

// startStage begins a stage and sets its timeout. Responses to earlier stages are ignored from now on.
func (f *Refill) startStage(now clock.Instant, stage RefillStage) {
	f.stage, f.answered, f.wakeAt = stage, 0, now.Add(f.cfg.CallLimit)
	f.seq++
}

func (f *Refill) pause(now clock.Instant, d time.Duration) {
	f.stage, f.wakeAt = RefillResting, now.Add(d)
}

func (f *Refill) send(store int, verb Verb, order RaiseOrder) {
	r := f.cfg.Request
	r.Verb, r.Limit, r.Raise = verb, f.cfg.CallLimit, order
	if f.stage == RefillReading && f.exact && !f.early && !f.scanned.Has(store) {
		r.withScan(f.cfg.ScanLimit)
	}
	f.calls = append(f.calls, Call{Store: store, Seq: f.seq, Req: r})
}

// ScanLimit is how long production clients let a store scan its counters. It bounds both the
// delay of a recovery and the load that the recovery puts on the healthy stores.
const ScanLimit = 10 * time.Second

// Floor returns a token that is above the store's base and above every counter that the store
// has dropped, and that is not behind the store's clock.
func (s StepReading) Floor() int64 {
	return max(s.Base+1, s.Step<<StepBits+1, s.Clock)
}

// Bound returns a token that is above every token that the store remembers, whatever its clock
// did. If the counters were not scanned, the only such bound is the end of the step, which can
// be a StepPeriod ahead of the clock.
func (s StepReading) Bound() int64 {
	if s.Ceiling > 0 {
		return max(s.Floor(), s.Ceiling)
	}
	return max(s.Floor(), (s.Step+1)<<StepBits)
}

// DistinctBound is like Bound, but differs from one recovery to the next. The resulting base identifies
// the data of a store, so a store that loses its data twice must not get the same base twice. A bound
// that is ahead of the clock stays constant on an idle store. It therefore gets an offset that grows
// by one every 73 ms and wraps after 20 minutes, and so is worth at most 73 ms of tokens.
func (s StepReading) DistinctBound() int64 {
	const bits = 14
	bound := s.Bound()
	if bound > s.Clock {
		bound += s.Clock >> bits % (1 << bits)
	}
	return bound
}

// withScan makes a ReadStep request scan the counters, and extends its timeout by limit.
func (r *Request) withScan(limit time.Duration) {
	r.Scan, r.ScanLimit, r.Limit = true, limit, r.Limit+limit
}
