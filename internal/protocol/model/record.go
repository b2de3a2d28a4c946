package model

import (
	"slices"
	"strconv"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file specifies a store's record: whether it votes, which sets of stores it serves, and where its tokens start.
//
// Tokens must keep increasing, but a store cannot keep a counter for every key forever. It keeps one high-water mark
// instead, the step, which advances about every five minutes. For example, a key whose counter lies in step 100 is no
// longer used. Once the store is at step 101, the counter may be dropped, because a key without one starts at the first
// token of the current step.
//
// A store that may have lost data is in quarantine, and issues no new tokens. After MaxTTL, a client raises it: it sets
// the base, the store's lower bound for new tokens, above the tokens of the other stores.

// NewRecord returns the record of a newly created store. It cannot have lost data, so it votes
// immediately.
func NewRecord(member, run string, now Time) Record {
	return Record{Standing: Voting, Member: member, Run: run, Step: max(now.step(), 0), Moved: now}
}

// NewSuccessor is like NewRecord for a store that may replace a deleted one. Its tokens start at
// the clock, so they exceed earlier tokens unless those were ahead of the clock.
func NewSuccessor(member, run string, now Time) Record {
	r := NewRecord(member, run, now)
	r.Base = now.Token()
	return r
}

// Restart records that the server has restarted and may have lost acknowledged writes. The next
// request from its set always starts a quarantine.
func (r *Record) Restart(run string) {
	r.Run, r.End = run, 0
	if r.Standing != Missing {
		r.Standing = Doubtful
	}
}

// Quarantine returns an identifier for the current quarantine, made of Run and End, or "" if there
// is none.
func (r *Record) Quarantine() string {
	if r.Standing != Quarantined {
		return ""
	}
	return r.Run + "@" + strconv.FormatInt(int64(r.End), 10)
}

// Advance advances the step if a period has passed since it last changed, or if the clock went back.
//
// A step that is ahead of the clock advances only once per CounterRest. This lets the clock catch
// up, which matters because tokens resume from the clock after a total data loss. Either way, a
// dropped counter is below the step, because it was kept for at least that long, whatever the
// clock did between two calls.
func (r *Record) Advance(now Time) {
	since := now.Sub(r.Moved)
	followsClock := since >= core.StepPeriod && now.step() > r.Step
	clockWentBack := now < r.Moved
	if since >= core.CounterRest || followsClock || clockWentBack {
		r.Step, r.Moved = max(r.Step+1, now.step()), now
	}
}

// settle brings the record up to date for a client of its set. If the quarantine ends
// later than maxTTL from now, the clock has gone back since it began, and the end is
// moved.
func (r *Record) settle(maxTTL time.Duration, now Time) {
	r.Advance(now)
	switch end := now.Add(maxTTL); {
	case r.Standing == Unused:
		r.Standing, r.End = Quarantined, end
		r.Lost = true
		r.Base = unusedMark(end)
	case r.Standing == Missing, r.Standing == Doubtful:
		r.Lost = r.Lost || r.Standing == Missing
		r.Standing, r.End = Quarantined, end
	case r.Standing == Quarantined:
		r.End = min(r.End, end)
	}
}

// Unused reports whether the server had no record when the quarantine began, and proved that none
// of its votes could still be held.
//
// The proof is a special value in Base, far below every token; Base has no other use before the first
// vote. The value encodes the end of its quarantine, so that it proves nothing if a client has
// started another quarantine after a possible data loss and left Base unchanged.
func (r *Record) Unused() bool {
	return r.Standing == Quarantined && r.Lost && r.Base == unusedMark(r.End)
}

func unusedMark(end Time) int64 { return int64(end) / 1000 }

// hasSet reports whether the store is bound to the fingerprint. It has none before its first request.
func (r *Record) hasSet(set uint64) bool { return slices.Contains(r.Serves[:r.Serving], set) }

// Admits reports whether clients of the set may use the store: it is bound to that set,
// or not bound yet.
func (r *Record) Admits(set uint64) bool { return r.Serving == 0 || r.hasSet(set) }

// firstToken returns the first token of the current step, where a key without a counter starts.
func (r *Record) firstToken() int64 { return r.Step << core.StepBits }

// followCounter advances the step if the counter has outgrown it. Otherwise the counter could be
// dropped, and the key would restart below it.
func (r *Record) followCounter(counter int64, now Time) {
	if counter >= (r.Step+1)<<core.StepBits {
		r.Step, r.Moved = max(r.Step+1, now.step(), counter>>core.StepBits), now
	}
}

// storedStep returns the stored step, or 0 if the record was lost. A step taken from the clock
// after a loss must not count, or a store that lost its data twice would repeat tokens.
func (r *Record) storedStep() int64 {
	if r.Lost {
		return 0
	}
	return r.Step
}

func (r *Record) readStep(now Time) core.Response {
	elapsed := r.Standing == Quarantined && now >= r.End
	overdue := time.Duration(0)
	if elapsed {
		overdue = now.Sub(r.End)
	}
	return core.Response{
		Outcome: core.Granted,
		Left:    r.quarantineRemaining(now),
		Step: core.StepReading{
			Step:       r.storedStep(),
			Base:       r.Base,
			Quarantine: r.Quarantine(),
			Over:       elapsed,
			Overdue:    overdue,
			Unused:     r.Unused(),
			Clock:      max(now.Token(), 1),
		},
	}
}

// quarantineRemaining returns the minimum remaining time in quarantine.
func (r *Record) quarantineRemaining(now Time) time.Duration {
	if r.Standing != Quarantined {
		return 0
	}
	return max(r.End.Sub(now), 0)
}

// raise ends a quarantine, or starts one at an operator's request. The request identifies the
// quarantine that its sender observed. A delayed or duplicated raise for an earlier quarantine is
// rejected, because it does not cover votes granted since.
func (r *Record) raise(req *core.Request, now Time) core.Response {
	o := req.Raise
	quarantined := r.Standing == Quarantined
	mayEndEarly := o.Fresh || (o.Unused && r.Unused()) // no lost vote can still be held
	switch {
	case o.Quarantine != r.Quarantine() && quarantined:
		return core.Response{Outcome: core.Quarantined, Left: r.quarantineRemaining(now), Reason: "the raise request refers to a different quarantine"}
	case o.Quarantine != r.Quarantine():
		return core.Response{Outcome: core.NotHeld, Reason: "the raise request refers to a quarantine that has ended"}
	case o.Forgotten:
		r.Standing, r.End = Quarantined, now.Add(req.MaxTTL)
		return core.Response{Outcome: core.Granted}
	case o.Fresh && o.Ceiling <= 0:
		r.startVoting()
		return core.Response{Outcome: core.Granted}
	case quarantined && now < r.End && !mayEndEarly:
		return core.Response{Outcome: core.Quarantined, Left: r.quarantineRemaining(now), Reason: "the quarantine period has not elapsed"}
	case o.Ceiling > 0:
		return r.raiseTo(o.Ceiling, now)
	}
	if limit := core.TokenLimit >> core.StepBits; o.Step < 0 || o.Step >= limit-1 || now.step() >= limit-1 {
		return invalid("raising the high-water mark to " + strconv.FormatInt(max(o.Step, now.step())+1, 10) + " would exhaust the fencing tokens")
	}
	base := (max(o.Step, r.Step, now.step()) + 1) << core.StepBits
	if o.Alone {
		// Use the exact time rather than the next whole step. Otherwise repeated data losses
		// within one step would repeat tokens.
		base = max(now.Token(), (max(o.Step, r.storedStep())+1)<<core.StepBits)
	}
	r.Base = base // above the previous base, which is within the step
	r.startVoting()
	r.Step, r.Moved = max(r.Step, r.Base>>core.StepBits), now
	return core.Response{Outcome: core.Granted}
}

// startVoting ends the quarantine, if there is one.
func (r *Record) startVoting() {
	r.Standing, r.End = Voting, 0
	r.Lost = false
}

// raiseTo lets the store vote with tokens above ceiling. The base always changes, which marks
// the store's values as incomplete. Moved changes only with the step, so that repeated raises
// cannot keep the step from passing counters that are about to expire.
func (r *Record) raiseTo(ceiling int64, now Time) core.Response {
	base := max(ceiling, r.Base+1)
	if base >= core.TokenLimit {
		return exhausted()
	}
	r.startVoting()
	r.Base = base
	if step := base >> core.StepBits; step > r.Step {
		r.Step, r.Moved = step, now
	}
	return core.Response{Outcome: core.Granted}
}

// Token converts t to a token: the number of step periods since 1970, as a fixed-point number with
// StepBits fractional bits.
func (t Time) Token() int64 {
	const period = int64(core.StepPeriod / time.Microsecond)
	whole, part := int64(t)/period, int64(t)%period
	return whole<<core.StepBits + part<<core.StepBits/period
}

// Sets returns the fingerprints of the configurations that the store accepts.
func (r *Record) Sets() core.Fingerprints { return core.FingerprintsOf(r.Serves[:r.Serving]...) }

// serve replaces the accepted fingerprints if the current ones match the request. Like any other
// request, it starts a quarantine if the record is missing or doubtful.
func (r *Record) serve(req *core.Request, now Time) core.Response {
	o, have := req.Serve, r.Sets()
	switch {
	case o.To.IsEmpty() || req.MaxTTL <= 0:
		return invalid("a membership update requires at least one fingerprint and a positive MaxTTL")
	case have != o.From && have != o.To:
		return core.Response{Outcome: core.Mismatch, Sets: have, Reason: "it serves " + have.String() + ", which matches neither the old nor the new configuration"}
	}
	r.Serves, r.Serving = o.To.Stored()
	r.settle(req.MaxTTL, now)
	return core.Response{Outcome: core.Granted, Sets: o.To}
}

// FollowMost is the maximum number of periods by which a client's clock can advance the step in
// one request.
const FollowMost = 1 << 14

const maxFollowStep = 1 << 26 // half of all tokens; a clock beyond it shows the year 2600 or later

// Follow returns the effective time for a store that has no clock and relies on its clients'
// clocks. If the record is known, the client's time wall is clamped to between the record's step
// and [FollowMost] periods after it, so that one wrong clock cannot exhaust the tokens. If moves
// is true, the step advances to that time; it never decreases. Follow returns false and has no
// effect if the time is implausible.
func (r *Record) Follow(wall Time, known, moves bool) (Time, bool) {
	const period = Time(core.StepPeriod / time.Microsecond)
	now := wall
	if known {
		earliest := Time(r.Step) * period
		now = min(max(now, earliest), earliest+FollowMost*period)
	}
	if now/period >= maxFollowStep {
		return 0, false
	}
	if moves {
		r.Step = max(r.Step, int64(now/period))
	}
	return now, true
}

// Resume records a restart after which votes are void and counters may be stale, but r itself is
// current. No counter had outgrown r's step (see followCounter), so tokens from the next step on
// exceed all earlier ones.
//
// An existing quarantine continues but may be ended immediately, because no holder remains for it
// to protect.
func (r *Record) Resume(run string, now Time) {
	r.Run = run
	r.Step, r.Moved = max(r.Step+1, now.step()), now
	r.Base = max(r.Base, r.firstToken())
	r.End = min(r.End, now)
}
