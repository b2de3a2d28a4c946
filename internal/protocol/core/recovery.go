package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file returns a store to service after it may have lost data. For example, stores a and b have granted a lock with
// token 50, and b restarts empty. If b voted at once, b and c could give the lock a second holder, with a lower token. So
// b stays in quarantine for MaxTTL, until every vote that it may have lost has expired. A client then reads the tokens of
// a and c, and raises b above 50.
//
// A store's step is a coarse upper bound of its tokens. A ceiling is an exact one, which takes a scan of all its
// counters. A claim tells other clients that one of them is making those scans.

// RecoveryConfig is the configuration of a Recovery.
type RecoveryConfig struct {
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

// RecoveryStage is the state of a Recovery.
type RecoveryStage uint8

const (
	RecoveryChecking   RecoveryStage = iota // querying the store itself
	RecoveryWaiting                         // waiting for the quarantine to end, or for other stores
	RecoveryReading                         // reading the other stores' high-water marks
	RecoveryRaising                         // ending the quarantine
	RecoveryRechecking                      // about to query the store again, because another client may be raising it
	RecoveryDone
)

// recoveryPause is the retry interval of a Recovery that cannot make progress.
const recoveryPause = time.Second

// recheckPause is the initial delay before a Recovery that finds another store voting checks whether
// another client is raising all stores. The delay doubles each time, and the checks end once it has
// reached recheckLimit.
const (
	recheckPause = 25 * time.Millisecond
	recheckLimit = recoveryPause / 4
)

// ScanLimit is how long production clients let a store scan its counters. It bounds both the
// delay of a recovery and the load that the recovery puts on the healthy stores.
const ScanLimit = 10 * time.Second

// ClaimPeriod is how long a claim on a part of a recovery lasts.
const ClaimPeriod = 3 * time.Second

// MaxClaimDelay is how long one claim can delay the scans of another client.
const MaxClaimDelay = ClaimPeriod + recoveryPause

// ClaimMargin is the time that a client needs to stop waiting for a claim and to finish its own scans.
const ClaimMargin = recoveryPause + ScanLimit

// ClaimPause returns how long a client that has waited for another client's recovery pauses before it
// checks again. It notices the end of a short recovery soon, and adds little load to a long one.
func ClaimPause(waited time.Duration) time.Duration {
	return min(max(waited/4, recheckPause), recoveryPause)
}

// Recovery ends the quarantine of one store. It raises the store just above the tokens of a quorum of the other stores,
// or to the clock if that is higher.
//
// The other stores must be read after the period has elapsed. Until then, a lease may still be
// confirmed with a vote that the store granted before it lost its data.
//
// A new store looks like one that lost all its data. Some servers can prove that they granted no
// vote that may still be held. If all responding stores prove this, Recovery ends their quarantines
// immediately. One store with a record of votes prevents that, because an unused server may be a
// spare that replaced one that did vote. A single Recovery raises all the stores: once some of them
// vote, the set no longer looks unused to the Recoveries of the others.
//
// Any client may run a Recovery, and concurrent Recoveries are safe: a raise identifies the quarantine
// that it ends, and the store rejects it in any other. To spare the other stores, a client may omit its
// scans while another has claimed them. Its Recovery then postpones the raise and reads the stores again.
type Recovery struct {
	cfg       RecoveryConfig
	stage     RecoveryStage
	calls     []Call
	seq       uint32
	wakeAt    clock.Instant
	responded Mask // responded in this stage, or timed out

	standing storeStanding // of the store itself
	own      StepReading   // its latest response
	endsAt   clock.Instant // end of its quarantine period
	readings

	// What is kept when Start runs again.
	quarantines [MaxMembers]string  // the quarantine that each store reported
	scanned     Mask                // their counters need no further scan during this quarantine
	ceiling     int64               // above the tokens of every store that was read during this quarantine
	recheck     time.Duration       // the last pause of RecoveryRechecking
	stuckSince  clock.Instant       // start of the wait for unresponsive stores, or Never
	unscanned   map[int]StepReading // by store: a reading that still lacks its scan because of a claim
	yieldedAt   clock.Instant       // when a raise was first postponed because of a claim, or Never

	// The latest raise.
	raised        Mask // the stores that were sent it, except those where it failed
	withoutQuorum bool
}

// storeStanding is what a Recovery knows about its own store.
type storeStanding uint8

const (
	standingUnknown         storeStanding = iota // it has not responded yet
	standingVoting                               // it has reported that it votes
	standingQuarantined                          // it has reported a quarantine
	standingRaisedElsewhere                      // it has rejected the raise, because another client was first
)

// readings is what the stores have reported since the last [Recovery.Start].
type readings struct {
	read       Mask  // reported their step
	voting     Mask  // reported that they are not in quarantine
	unused     Mask  // reported that they are in quarantine and unused
	elapsed    Mask  // reported that their quarantine period has elapsed
	mismatched Mask  // reported a configuration mismatch
	claimed    Mask  // were not scanned, because another client has claimed the scans
	step       int64 // the highest step
}

// NewRecovery returns a Recovery that has sent nothing yet.
func NewRecovery(cfg RecoveryConfig) *Recovery {
	return &Recovery{cfg: cfg, wakeAt: Never, stuckSince: Never, yieldedAt: Never}
}

// Stage returns the state of the recovery.
func (rc *Recovery) Stage() RecoveryStage { return rc.stage }

// WithoutQuorum reports whether the store was raised without a quorum of others, because none was
// possible or none responded in time. The order of tokens then depends on the servers' clocks.
func (rc *Recovery) WithoutQuorum() bool { return rc.withoutQuorum }

// Stuck reports whether the store remains in quarantine because an unresponsive store could still
// complete a quorum.
func (rc *Recovery) Stuck() bool { return rc.stuckSince != Never }

// Mismatched reports whether the store remains in quarantine because another store serves a different set.
func (rc *Recovery) Mismatched() bool {
	return rc.stage == RecoveryWaiting && rc.mismatched != 0 && !rc.mayEndEarly()
}

// Quarantined reports whether the store was found to be in quarantine.
func (rc *Recovery) Quarantined() bool { return rc.standing == standingQuarantined }

// ShowsUse reports whether the store's last response proves that it is not new. The step of a lost record is 0.
func (rc *Recovery) ShowsUse() bool { return rc.standing == standingVoting || rc.own.Step > 0 }

// Quarantine identifies the quarantine for which the other stores were last read.
func (rc *Recovery) Quarantine() string { return rc.quarantines[rc.cfg.Store] }

// UsesClaims reports whether there is time to wait for another client's scans. MaxTTL after the quarantine
// period, a client that cannot reach a store proceeds without that store's tokens. A client that
// can reach it must be able to finish its own scans before then. A claim does not delay the first client.
func (rc *Recovery) UsesClaims() bool {
	return rc.own.Overdue+ClaimMargin < rc.cfg.Request.MaxTTL
}

// Yielding reports whether the raise is postponed because another client has claimed the scans.
func (rc *Recovery) Yielding() bool { return rc.stage == RecoveryRechecking && !rc.mayEndEarly() }

// HasYielded reports whether that has happened during this quarantine.
func (rc *Recovery) HasYielded() bool { return rc.yieldedAt != Never }

// Remaining returns the minimum remaining time in quarantine, unless the set turns out to be unused.
func (rc *Recovery) Remaining(now clock.Instant) time.Duration {
	return max(rc.endsAt, rc.wakeAt).Sub(now)
}

// Calls returns and clears the calls to send now.
func (rc *Recovery) Calls() []Call { return rc.AppendCalls(nil) }

// Next returns when Wake is due, or Never.
func (rc *Recovery) Next() clock.Instant { return rc.wakeAt }

// Start checks whether the store is in quarantine.
func (rc *Recovery) Start(now clock.Instant) {
	rc.startStage(now, RecoveryChecking)
	rc.readings = readings{}
	rc.send(rc.cfg.Store, ReadStep, RaiseRequest{})
}

// Wake handles the timers that are due.
func (rc *Recovery) Wake(now clock.Instant) {
	if now < rc.wakeAt {
		return
	}
	switch rc.stage {
	case RecoveryWaiting, RecoveryRechecking:
		rc.Start(now)
	case RecoveryReading: // stop waiting for the remaining stores
		rc.responded = Full(rc.cfg.Rule.N())
		rc.decide(now)
	case RecoveryChecking:
		rc.onOwnResponse(now, Response{Outcome: Unknown})
	case RecoveryRaising:
		rc.pause(now, recoveryPause)
	}
}

// OnResponse handles the result of a call.
func (rc *Recovery) OnResponse(now clock.Instant, store int, seq uint32, a Response) {
	if seq != rc.seq || rc.responded.Has(store) {
		return
	}
	rc.responded = rc.responded.With(store)
	switch rc.stage {
	case RecoveryChecking:
		rc.onOwnResponse(now, a)
	case RecoveryReading:
		rc.onReading(now, store, a)
	case RecoveryRaising:
		switch {
		case a.Outcome == NotHeld: // another client has already raised it
			if store == rc.cfg.Store {
				rc.standing = standingRaisedElsewhere
			}
		case a.Outcome != Granted:
			rc.raised = rc.raised.Without(store)
		}
		switch {
		case rc.raised&^rc.responded != 0:
			// Other raises are outstanding.
		case rc.raised.Has(rc.cfg.Store):
			rc.finish()
		default:
			rc.pause(now, recoveryPause)
		}
	}
}

// onOwnResponse handles the response of the store itself, and reads the other stores if its quarantine can end.
func (rc *Recovery) onOwnResponse(now clock.Instant, a Response) {
	switch {
	case a.Outcome != Granted && rc.Quarantined():
		rc.pause(now, recoveryPause)
		return
	case a.Outcome != Granted: // no response, and no sign of a quarantine
		rc.finish()
		return
	case a.Step.Quarantine == "":
		rc.standing, rc.own = standingVoting, a.Step
		rc.finish()
		return
	}
	rc.standing, rc.own = standingQuarantined, a.Step
	rc.endsAt = now.Add(max(a.Left, time.Millisecond))
	if !rc.own.Over && !rc.mayEndEarly() && !rc.cfg.Bugs.has(BugEarlyStepRead) {
		rc.pause(now, rc.endsAt.Sub(now))
		return
	}
	if rc.Quarantine() != rc.own.Quarantine {
		// This quarantine is new, so earlier readings do not count. The counters that the store
		// itself still has stay in force, so they need no scan.
		rc.stuckSince, rc.yieldedAt = Never, Never
		rc.ceiling, rc.unscanned = 0, nil
		rc.scanned = Mask(0).With(rc.cfg.Store)
	}
	rc.startStage(now, RecoveryReading)
	if rc.needsScans() {
		rc.wakeAt = rc.wakeAt.Add(rc.cfg.ScanLimit)
	}
	for i := range rc.others().All() {
		rc.send(i, ReadStep, RaiseRequest{})
	}
	rc.responded = rc.responded.With(rc.cfg.Store)
	rc.onReading(now, rc.cfg.Store, a)
}

func (rc *Recovery) others() Mask { return Full(rc.cfg.Rule.N()).Without(rc.cfg.Store) }

// mayEndEarly reports whether the store is unused and its quarantine period has not elapsed. Only decideUnused
// can then end the quarantine.
func (rc *Recovery) mayEndEarly() bool { return rc.cfg.Unused && rc.own.Unused && !rc.own.Over }

// usesCeiling reports whether the store can be raised to an exact ceiling, instead of to the end of a step.
func (rc *Recovery) usesCeiling() bool { return rc.own.Clock > 0 }

// needsScans reports whether the other stores must scan their counters to provide a ceiling.
func (rc *Recovery) needsScans() bool { return rc.usesCeiling() && !rc.mayEndEarly() }

func (rc *Recovery) onReading(now clock.Instant, store int, a Response) {
	if a.Outcome == Granted {
		rc.read = rc.read.With(store)
		rc.step = max(rc.step, a.Step.Step)
		rc.noteBound(store, a.Step)
		if a.Step.Over {
			rc.elapsed = rc.elapsed.With(store)
		}
		rc.quarantines[store] = a.Step.Quarantine
		switch {
		case a.Step.Quarantine == "":
			rc.voting = rc.voting.With(store)
		case a.Step.Unused:
			rc.unused = rc.unused.With(store)
		}
	} else if a.Outcome == Mismatch {
		rc.mismatched = rc.mismatched.With(store)
	}
	rc.decide(now)
}

// noteBound includes a store's tokens in the ceiling. One scan per store and quarantine is
// enough, because tokens that are confirmed later do not depend on a lost vote.
func (rc *Recovery) noteBound(store int, s StepReading) {
	if earlier, ok := rc.unscanned[store]; ok { // a claim has kept this client from scanning the store
		delete(rc.unscanned, store)
		enteredQuarantine := s.Quarantine != "" && s.Quarantine != earlier.Quarantine
		recoveredUnseen := earlier.Quarantine == "" && s.Base != earlier.Base
		if enteredQuarantine || recoveredUnseen { // a scan may no longer find its counters
			rc.ceiling = max(rc.ceiling, earlier.DistinctBound())
		}
	}
	switch {
	case !rc.usesCeiling():
		return // the store in quarantine cannot use a ceiling
	case s.Claimed: // this bound is rounded up, so it is used only if the store fails before it is scanned
		rc.claimed = rc.claimed.With(store)
		if rc.unscanned == nil {
			rc.unscanned = map[int]StepReading{}
		}
		rc.unscanned[store] = s
	case rc.scanned.Has(store), rc.mayEndEarly(): // no scan was needed, so Bound would round up for nothing
		rc.ceiling = max(rc.ceiling, s.distinct(s.Floor()))
	default:
		rc.ceiling = max(rc.ceiling, s.DistinctBound())
		if s.Ceiling > 0 && s.Clock > 0 { // a nested set has no clock, and no record to read without a scan
			rc.scanned = rc.scanned.With(store)
		}
	}
}

// decideUnused ends the quarantines of all stores if they prove that the set is new. Otherwise it
// schedules another check, because another client may be about to end them or an unresponsive
// store may return.
func (rc *Recovery) decideUnused(now clock.Instant) {
	mayRememberVotes := rc.read != rc.unused || rc.mismatched != 0 // some store responded without proving that it is unused
	used := mayRememberVotes && !rc.cfg.Bugs.has(BugUsedElsewhere)
	switch {
	case used && rc.recheck < recheckLimit:
		rc.recheck = max(2*rc.recheck, recheckPause)
		rc.startStage(now, RecoveryRechecking)
		rc.wakeAt = now.Add(rc.recheck)
	case !used && rc.responded != Full(rc.cfg.Rule.N()):
		// A store that has yet to respond may remember votes.
	case !used && rc.cfg.Rule.Met(rc.unused):
		rc.raise(now, rc.unused, RaiseRequest{Step: rc.step, Alone: true, Unused: true})
	default:
		rc.pause(now, min(rc.endsAt.Sub(now), recoveryPause))
	}
}

// decide raises the store once a quorum of the others has been read or is known to be impossible.
// It waits for an unresponsive store that could complete a quorum, because that store may know
// higher tokens. The wait is limited to another MaxTTL; otherwise a permanently failed store would
// block all locks until an operator intervened.
func (rc *Recovery) decide(now clock.Instant) {
	if rc.mayEndEarly() {
		rc.decideUnused(now)
		return
	}
	rule := rc.cfg.Rule
	allResponded := rc.responded == Full(rule.N())
	silent := rc.others() &^ rc.read
	mayVote := rc.voting | silent
	stores, req := Mask(0).With(rc.cfg.Store), RaiseRequest{Step: rc.step}
	switch {
	case rule.Met(rc.voting):
		// The usual case: a quorum of the others has been read.
	case !allResponded:
		return
	case rc.mismatched != 0:
		// A store is configured for a different set, whose clients may hold locks. Either the list of stores was
		// extended without a membership change, or a change has retired this set. The store that lost
		// its data must not complete a quorum for it.
		rc.pause(now, recoveryPause)
		return
	case rule.Met(mayVote): // an unresponsive store could complete a quorum
		// If the store reports when its period elapsed, a newly started process need not repeat the wait.
		rc.stuckSince = min(rc.stuckSince, now)
		if waited := max(rc.own.Overdue, now.Sub(rc.stuckSince)); waited < rc.cfg.Request.MaxTTL {
			rc.pause(now, recoveryPause)
			return
		}
		req.Alone = true
	case rc.step == 0:
		// All stores that respond are empty, and they leave quarantine together. If one left
		// first, the others would mistake it for a used store and wait for unresponsive ones.
		quorumYetToElapse := silent != 0 && rule.Met(rc.read) && !rule.Met(rc.voting|rc.elapsed)
		if quorumYetToElapse {
			rc.pause(now, recoveryPause)
			return
		}
		stores, req.Alone = stores|rc.elapsed, true
	default: // no quorum is possible
		req.Alone = true
	}
	rc.withoutQuorum = req.Alone
	if rc.claimed != 0 { // the raise only lacks the scans that another client has claimed, so it is postponed
		rc.yieldedAt = min(rc.yieldedAt, now)
		rc.startStage(now, RecoveryRechecking)
		rc.wakeAt = now.Add(ClaimPause(now.Sub(rc.yieldedAt)))
		return
	}
	if req.Alone { // no quorum stands in for the stores that have failed since they were read
		for i := range rule.N() {
			if s, ok := rc.unscanned[i]; ok {
				rc.ceiling = max(rc.ceiling, s.DistinctBound())
			}
		}
	}
	rc.stuckSince = Never
	rc.raise(now, stores, req)
}

// raise ends the quarantines that the given stores reported.
func (rc *Recovery) raise(now clock.Instant, stores Mask, req RaiseRequest) {
	rc.startStage(now, RecoveryRaising)
	rc.raised = stores
	for i := range stores.All() {
		req.Quarantine, req.Ceiling = rc.quarantines[i], rc.ceiling
		rc.send(i, Raise, req)
	}
}

func (rc *Recovery) finish() { rc.stage, rc.wakeAt = RecoveryDone, Never }

// startStage begins a stage and sets its timeout. Responses to earlier stages are ignored from now on.
func (rc *Recovery) startStage(now clock.Instant, stage RecoveryStage) {
	rc.stage = stage
	rc.responded = 0
	rc.wakeAt = now.Add(rc.cfg.CallLimit)
	rc.seq++
}

func (rc *Recovery) pause(now clock.Instant, d time.Duration) {
	rc.stage, rc.wakeAt = RecoveryWaiting, now.Add(d)
}

func (rc *Recovery) send(store int, verb Verb, raise RaiseRequest) {
	r := rc.cfg.Request
	r.Verb = verb
	r.Limit = rc.cfg.CallLimit
	r.Raise = raise
	if rc.stage == RecoveryReading && rc.needsScans() && !rc.scanned.Has(store) {
		r.withScan(rc.cfg.ScanLimit)
	}
	rc.calls = append(rc.calls, Call{Store: store, Seq: rc.seq, Req: r})
}

// withScan makes a ReadStep request scan the counters, and extends its timeout by limit.
func (r *Request) withScan(limit time.Duration) {
	r.Scan = true
	r.ScanLimit = limit
	r.Limit += limit
}

// The rest of this file computes the token from which a raised store resumes.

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
// the data of a store, so a store that loses its data twice must not get the same base twice.
func (s StepReading) DistinctBound() int64 { return s.distinct(s.Bound()) }

// distinct adds an offset to a bound that is ahead of the clock, because such a bound stays constant on an idle store.
// The offset grows by one every 73 ms and wraps after 20 minutes, so it is worth at most 73 ms of tokens.
func (s StepReading) distinct(bound int64) int64 {
	const bits = 14
	if bound > s.Clock {
		bound += (s.Clock >> bits) % (1 << bits)
	}
	return bound
}
