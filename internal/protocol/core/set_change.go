package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file has the state machine that replaces one set of stores with another while locks are held. Clients cannot just
// switch: if {a, b, c} becomes {c, d, e}, an old client could hold a lock in a and b, and a new one in d and e. A store
// therefore serves (accepts requests from) only certain sets, and the change moves all stores through the stages of
// [ChangeStage]. In between, clients use the joint set, which needs a quorum of both.
//
// One SetChange is one run of the change. It repeats a cycle: survey which sets the stores serve, let the planner choose
// one task, send that task's requests, and collect the responses. Each decision follows a new survey, because other runs,
// clients and data loss also change the stores.
//
// Two tasks depart from that cycle. A reading of the high-water marks leads to the raise without a survey.
// Work sends no requests and has no timeout; it ends when the caller calls [SetChange.WorkDone].
// [changeHealth] defines the terms hung, rejected, diverged, failing and stuck.

// SetChangeConfig is the configuration of a SetChange. Store indexes refer to the union of both sets.
type SetChangeConfig struct {
	Old, New             *Rule // over all stores; those outside the set do not count
	OldStores, NewStores Mask
	From, Joint, To      Fingerprint // of the old, the joint and the new set
	Until                ChangeStage // the stage to stop at; ChangeOld abandons the change, and ChangeNone only reads the stage
	// Request is the template for every request. Its MaxTTL is the longer of the two sets', so
	// that a quarantine outlasts the votes of both.
	Request      Request
	CallLimit    time.Duration
	ScanLimit    time.Duration // additional time for a call that scans a store's counters
	RaisesMaxTTL bool          // the new set has the longer MaxTTL
	Hung         Mask          // stores that are known to time out
	Nonce        uint32        // random, so that the stamps of different runs differ
	Bugs         Bugs
}

// metByBoth reports whether s contains a quorum of the old set and one of the new set.
func (c SetChangeConfig) metByBoth(s Mask) bool { return c.Old.Met(s) && c.New.Met(s) }

// RetirementQuery asks whether a set has a retirement record, which proves that it is out of use.
type RetirementQuery struct {
	About      Fingerprint // the set that may be retired
	AsClientOf Fingerprint // a set whose requests the store accepts
}

// RetirementQueryFor returns the query for a store that serves sets, if one is needed. A store that serves the
// new set is asked about the old one. A store that serves the old set together with an unknown one is asked about
// that, because it may be the joint set of the previous change.
func (c SetChangeConfig) RetirementQueryFor(sets Fingerprints) (_ RetirementQuery, needed bool) {
	secondIsUnknown := sets.Len() == 2 && !sets.Has(c.Joint) && sets != withBehindFlag(c.From)
	switch {
	case sets.Has(c.To):
		return RetirementQuery{About: c.From, AsClientOf: c.To}, true
	case sets.Has(c.From) && secondIsUnknown:
		return RetirementQuery{About: sets.other(c.From), AsClientOf: c.From}, true
	}
	return RetirementQuery{}, false
}

// ChangeStage is the progress of a store, or of the whole change, from the old set to the new one.
// It decreases only if the change is abandoned.
type ChangeStage uint8

// The stages, by the sets that a store serves.
const (
	ChangeNone    ChangeStage = iota // none: the store is new or lost its data
	ChangeOld                        // the old set
	ChangeJoining                    // the old and the joint set
	ChangeJoined                     // the joint set
	ChangeOpened                     // the joint and the new set
	ChangeDone                       // the new set
	changeForeign                    // a set that does not belong to this change
)

// changeTask is what a SetChange is doing.
type changeTask uint8

const (
	taskSurvey    changeTask = iota // querying which sets each store serves
	taskUpdate                      // updating the sets that stores serve
	taskPause                       // waiting
	taskReadSteps                   // reading the stores' high-water marks
	taskRaise                       // raising new stores above the old stores' tokens
	taskWork                        // waiting for the caller; see ChangeWork
	taskDone                        // finished
	taskFailed                      // stopped, because the stores are in a state from which this change cannot continue
)

// changePause is the retry interval of a SetChange that cannot make progress.
const changePause = time.Second

// SetChange is one run of a membership change. It has no persistent state other than the sets that the stores serve. If
// its process crashes, another SetChange for the same sets continues. Concurrent ones are safe, except while one of them
// abandons the change or repeats an abandoned or reversed one.
//
// SetChange only sends requests and collects their responses. [planner.plan] makes the decisions, and
// set_change_rules.go has the rules that make them safe.
type SetChange struct {
	planner
	task       changeTask
	work       ChangeWork // of taskWork
	calls      []Call
	seq        uint32
	wakeAt     clock.Instant
	requested  Mask // stores that the current task concerns
	responded  Mask // those that have responded or timed out
	granted    Mask // those that have executed the request
	mismatched Mask // those that have rejected it with Mismatch
}

// NewSetChange returns a SetChange that has sent nothing yet.
func NewSetChange(cfg SetChangeConfig) *SetChange {
	return &SetChange{planner: planner{survey: survey{cfg: &cfg}, health: changeHealth{hung: cfg.Hung}, mayOpenAt: Never}, wakeAt: Never}
}

// Settled reports whether the change has finished.
func (c *SetChange) Settled() bool { return c.task == taskDone || c.task == taskFailed }

// Responses returns the responses to the last survey.
func (c *SetChange) Responses() []SetsResponse { return c.responses() }

// Failed reports whether the change stopped because a store serves a set that does not belong
// to it.
func (c *SetChange) Failed() bool { return c.task == taskFailed }

// Stage returns the stage that a quorum of each set has reached, as last seen.
func (c *SetChange) Stage() ChangeStage { return c.stage }

// At returns the last observed stage of a store. known is false if it did not respond, and foreign
// is true if it serves an unrelated set.
func (c *SetChange) At(store int) (stage ChangeStage, known, foreign bool) {
	stage = c.stages[store]
	return stage, !c.unusable.Has(store) || c.health.reachable.Has(store), stage == changeForeign
}

// Stuck returns the stores that the change has skipped because they respond but cannot be updated.
func (c *SetChange) Stuck() Mask { return c.health.stuck }

// Behind returns the stores of the new set that missed the change, because they did not respond or
// serve a foreign set.
func (c *SetChange) Behind() Mask { return c.behind() }

// Remaining returns how long leases of the old set may still last, or 0 if the change does not wait
// for them.
func (c *SetChange) Remaining(now clock.Instant) time.Duration {
	until := c.oldLeasesEnd()
	if until == Never || c.mayOpen() || c.Settled() {
		return 0
	}
	return max(until.Sub(now), 0)
}

// HasConflictingChange reports whether a store serves both the old set and the joint set of another change, which
// is therefore in progress or was left unfinished.
func (c *SetChange) HasConflictingChange() bool {
	return MaskWhere(c.cfg.Old.N(), func(i int) bool { return c.stages[i] == changeForeign && c.sets[i].Has(c.cfg.From) }) != 0
}

// Calls returns and clears the calls to send now.
func (c *SetChange) Calls() []Call { return c.AppendCalls(nil) }

// AppendCalls is like Calls but appends to calls.
func (c *SetChange) AppendCalls(calls []Call) []Call {
	calls = append(calls, c.calls...)
	c.calls = c.calls[:0]
	return calls
}

// Next returns when Wake is due, or Never.
func (c *SetChange) Next() clock.Instant { return c.wakeAt }

// Start queries which sets the stores serve.
func (c *SetChange) Start(now clock.Instant) { c.perform(now, action{task: taskSurvey}) }

// Wake handles the timers that are due. Stores that have not responded time out.
func (c *SetChange) Wake(now clock.Instant) {
	switch {
	case now < c.wakeAt || c.Settled():
		return
	case c.task == taskPause:
		c.Start(now)
	default:
		c.health.hung |= c.requested &^ c.responded
		c.responded = c.requested
		c.next(now)
	}
}

// OnResponse handles the result of a call.
func (c *SetChange) OnResponse(now clock.Instant, store int, seq uint32, a Response) {
	h := &c.health
	if a.Outcome == Granted {
		h.hung = h.hung.Without(store) // even if the response is too late to count
	}
	outstanding := seq == c.seq && (c.requested &^ c.responded).Has(store)
	if !outstanding || c.task == taskPause || c.Settled() {
		return
	}
	if failedSlowly := a.Outcome != Granted && c.wakeAt.Sub(now) < c.callLimit()/2; failedSlowly {
		h.hung = h.hung.With(store)
	}
	c.responded = c.responded.With(store)
	switch a.Outcome {
	case Mismatch:
		c.mismatched, h.rejected = c.mismatched.With(store), h.rejected.With(store)
	case Granted:
		c.granted = c.granted.With(store)
		switch c.task {
		case taskSurvey:
			h.surveyed(store, a.Sets == c.sets[store] && !c.cfg.Bugs.has(BugDivergenceIgnored))
			c.addResponse(store, a)
		case taskUpdate:
			c.wait.applied = c.wait.applied.With(store)
		case taskReadSteps:
			c.tokens.onReading(c.cfg, store, a.Step)
		case taskRaise:
			c.tokens.raised = c.tokens.raised.With(store)
		}
	}
	// A survey that has a quorum does not wait for hung stores.
	onlyHungRemain := c.responded|h.hung == c.requested
	if c.responded == c.requested || (c.task == taskSurvey && onlyHungRemain && c.hasQuorum(c.usable())) {
		c.next(now)
	}
}

// next continues after the stores have responded or timed out.
func (c *SetChange) next(now clock.Instant) {
	switch failed := c.requested &^ (c.granted | c.mismatched); {
	case c.task == taskSurvey:
		c.nonce = newNonce(c.cfg.Nonce + c.seq + 1) // each task has its own seq
		c.perform(now, c.afterSurvey(now))
	case c.task == taskReadSteps:
		c.perform(now, c.tokens.raise(c.cfg))
	case c.task == taskUpdate && failed != 0:
		// Stores that applied the update are no longer failing. Those that fail twice in a row are skipped.
		c.health.failing &^= c.granted &^ c.health.rejected
		c.health.updateFailed(failed)
		c.Start(now)
	case c.granted != 0: // the update or the raise has made progress
		c.Start(now)
	default:
		c.perform(now, retryLater)
	}
}

// perform begins a task and sets its timeout. Responses to earlier tasks are ignored from now on.
func (c *SetChange) perform(now clock.Instant, a action) {
	c.task = a.task
	switch a.task {
	case taskDone, taskFailed:
		c.wakeAt = Never
		return
	case taskPause:
		c.wakeAt = now.Add(a.pause)
		return
	case taskSurvey:
		a.stores, c.health.diverged = c.cfg.all(), 0
		c.begin(now)
	}
	c.requested = a.stores
	c.responded, c.granted, c.mismatched = 0, 0, 0
	c.wakeAt = now.Add(c.callLimit())
	c.seq++
	switch a.task {
	case taskWork:
		c.work, c.wakeAt = a.work, Never
		return
	case taskUpdate:
		c.wait.updateAt = now
	case taskReadSteps:
		c.wakeAt = c.wakeAt.Add(c.cfg.ScanLimit)
	}
	for i := range a.stores.All() {
		c.calls = append(c.calls, Call{Store: i, Seq: c.seq, Req: c.request(i, &a)})
	}
}

// request returns the request of an action for one store.
func (c *SetChange) request(store int, a *action) Request {
	r := c.cfg.Request
	r.Limit, r.Set = c.callLimit(), c.cfg.Joint
	if c.stages[store] == ChangeDone {
		r.Set = c.cfg.To
	}
	switch a.task {
	case taskSurvey:
		r.Verb = ReadSets
	case taskUpdate:
		r.Verb, r.Serve = Serve, &ServeRequest{c.sets[store], a.sets[store]}
	case taskReadSteps:
		r.Verb = ReadStep
		r.withScan(c.cfg.ScanLimit)
	case taskRaise:
		r.Verb, r.Raise = Raise, RaiseRequest{Quarantine: c.tokens.quarantinesOver[store], Step: c.tokens.oldStep, Ceiling: c.tokens.ceiling}
	}
	return r
}

// raiseRequests is the number of requests that a Raise takes if it also keeps the store's values
// marked as complete.
const raiseRequests = 6

// callLimit returns the timeout for the calls of the current task.
func (c *SetChange) callLimit() time.Duration {
	switch {
	case c.task == taskRaise:
		return raiseRequests * c.cfg.CallLimit
	case c.task == taskSurvey && c.cfg.Until == ChangeOld:
		return 2 * c.cfg.CallLimit // it also reads the quarantine
	}
	return c.cfg.CallLimit
}
