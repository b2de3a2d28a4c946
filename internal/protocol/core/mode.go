package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file changes a held lease between shared and exclusive mode, without a moment in which a writer could take the
// lock. A promotion turns a reader into a writer. For example, a reader with token 7 first runs a round, which extends
// its votes and shows that no other reader holds the key. It then converts its votes in a new attempt, and gets token 8.
// If that attempt fails, it converts them back. A demotion turns a writer into a reader with the same token, so it needs
// only a round.
//
// A vote is unproven if it was added later, above the lease's token, and may hide that another holder has replaced the
// lease; see "Repairs" in the package comment.

// modeChange is a mode change that the holder requested.
type modeChange struct {
	serial uint32
	to     Mode
	caller callerState
}

// callerState is what the caller of a mode change still expects.
type callerState uint8

const (
	callerWaits    callerState = iota
	callerCanceled             // it waits for the conversion, but not until a failed one is undone
	callerAnswered             // it knows the result; a failed promotion may still be undone
)

// modeStep is the progress of the first pending mode change.
type modeStep uint8

const (
	modeWaits         modeStep = iota // waiting for the current round
	modeCountsReaders                 // a promotion extends the lease and counts the readers
	modeProvesVotes                   // it does so once more, to prove the votes that the first round has added
	modePromoting                     // a promotion converts the votes
	modeDemoting                      // a demotion or a failed promotion makes the votes shared, in as many rounds as that takes
)

// Mode returns the mode that the holder may rely on.
func (l *Lease) Mode() Mode { return l.q.Mode() }

// demoting reports whether the lease is converting its votes to shared mode.
func (l *Lease) demoting() bool { return l.requests != nil && l.requests.modeStep == modeDemoting }

// Promote requests an upgrade from a shared to an exclusive lease, after the current round. The
// resulting notice carries serial. If there is another reader, the promotion fails without effect,
// so two promoting readers cannot deadlock. After a failure the shared lease continues.
func (l *Lease) Promote(now clock.Instant, serial uint32) { l.changeMode(now, serial, Exclusive) }

// Demote requests a downgrade from an exclusive to a shared lease with the same token. The
// resulting notice carries serial. The holder is a reader from the first request on, and votes of either
// mode exclude writers, so an unconfirmed demotion is retried like a renewal until the lease expires.
func (l *Lease) Demote(now clock.Instant, serial uint32) { l.changeMode(now, serial, Shared) }

func (l *Lease) changeMode(now clock.Instant, serial uint32, to Mode) {
	l.expire(now)
	if l.stage == StageHeld {
		r := l.ensureRequests()
		r.changes = append(r.changes, modeChange{serial: serial, to: to})
	} else {
		l.emit(Notice{Kind: NoticeChanged, Serial: serial})
	}
	l.settle(now)
}

// CancelPromotion cancels a promotion whose caller has stopped waiting. One that is already converting
// the votes continues, because undoing it would cost the reader those votes. A demotion cannot be canceled.
func (l *Lease) CancelPromotion(now clock.Instant, serial uint32) {
	l.expire(now)
	r := l.ensureRequests()
	for i := range r.changes {
		c := &r.changes[i]
		if c.serial != serial || c.to != Exclusive || c.caller == callerAnswered {
			continue
		}
		if i == 0 && r.modeStep == modePromoting {
			c.caller = callerCanceled
			break
		}
		l.reportAbandoned(c)
		if i > 0 || r.modeStep < modePromoting {
			r.changes = append(r.changes[:i:i], r.changes[i+1:]...)
			if i == 0 {
				r.modeStep = modeWaits
			}
		}
		break
	}
	l.settle(now)
}

// reportAbandoned tells the caller of a canceled promotion that it has had no effect.
func (l *Lease) reportAbandoned(c *modeChange) {
	c.caller = callerAnswered
	l.emit(Notice{Kind: NoticeChanged, Serial: c.serial, Failure: FailureAbandoned})
}

// beginChange starts the first pending change. No round may be in progress.
func (l *Lease) beginChange(now clock.Instant) {
	to := l.requests.changes[0].to
	switch {
	case to == l.Mode():
		l.endChange(true, FailureNone)
	case to == Exclusive:
		l.requests.modeStep = modeCountsReaders
		l.extend(now, l.q.TTL())
	default:
		l.requests.modeStep = modeDemoting
		l.extend(now, l.q.TTL())
	}
	l.settleHold(now)
}

// settleChange advances the change in progress.
func (l *Lease) settleChange(now clock.Instant) {
	r := l.requests
	if r == nil || l.q.Phase() == PhaseLost {
		return
	}
	_, won := l.q.RoundState()
	switch r.modeStep {
	case modeCountsReaders, modeProvesVotes:
		alone := l.q.membersWhere(func(m *member) bool { return m.aloneInRound == l.q.round.n })
		switch {
		case l.inRound():
			// The round is still counting the readers.
		case !won:
			l.endChange(false, FailureNoQuorum)
		case l.q.Readers() > 1 && !l.cfg.Rule.Met(alone):
			// Another reader that holds the lock has a vote in every quorum, unlike one whose release has missed a store.
			l.endChange(false, FailureHeld)
		case r.modeStep == modeCountsReaders && l.q.provenVotes() != l.q.Votes():
			r.modeStep = modeProvesVotes
			l.extend(now, l.q.TTL())
		default:
			r.modeStep = modePromoting
			l.q.Promote(now)
			l.settleChange(now)
		}
	case modePromoting:
		switch {
		case l.q.Promoting():
			// The attempt is undecided.
		case l.q.Failure() == FailureNone:
			l.renewAt = l.nextRenewal(l.q.start)
			l.warned = false
			l.failedRounds = 0
			l.endChange(true, FailureNone)
			// The remaining requests were made for the shared lease, which has ended.
			for l.ChangingMode() {
				l.endChange(false, FailureAbandoned)
			}
		default:
			r.modeStep = modeDemoting
			if c := &r.changes[0]; c.caller == callerCanceled {
				l.reportAbandoned(c)
			}
			l.trackRound(now)
			l.settleChange(now)
		}
	case modeDemoting:
		if won {
			l.renewAt = l.nextRenewal(l.roundAt) // even if automatic renewal is disabled
			l.endChange(r.changes[0].to == Shared, l.q.Failure())
		}
	}
}

// endChange removes the first pending change and reports its result.
func (l *Lease) endChange(ok bool, why Failure) {
	r := l.requests
	c := r.changes[0]
	r.changes, r.modeStep = r.changes[1:], modeWaits
	if c.caller != callerAnswered {
		l.emit(Notice{Kind: NoticeChanged, Serial: c.serial, OK: ok, Failure: why})
	}
}

// promotion remembers the reader's lease that a promotion started from.
type promotion struct {
	votes  Mask              // of the reader's lease
	token  int64             // of the reader's lease
	tokens [MaxMembers]int64 // of its votes
	limit  time.Duration     // timeout of the promotion's calls
}

// Mode returns the mode that the holder may rely on. A promotion changes it on success. A demotion
// changes it before the first request is sent, because a writer must not assume exclusive access
// once a store may admit readers.
func (q *Quorum) Mode() Mode {
	if q.Promoting() {
		return Shared
	}
	demoting := func(m *member) bool { return m.busy() && m.call.role == roleDemote }
	if q.cfg.Bugs.has(BugDemoteLate) && q.round.active() && q.membersWhere(demoting) != 0 {
		return Exclusive
	}
	return q.mode
}

// Promoting reports whether a promotion is in progress.
func (q *Quorum) Promoting() bool { return q.promotion != nil }

// Readers returns the highest number of readers that a store reported in the last round.
// It includes this lease.
func (q *Quorum) Readers() int { return int(q.round.readers) }

// noteAlone records that a store has extended or added a reader's vote, if it reports no other reader.
func (q *Quorum) noteAlone(m *member, c call, a Response) {
	if q.mode == Shared && a.Readers <= 1 {
		m.aloneInRound = c.round
	}
}

// provenVotes returns the votes that a promotion may convert. With any other, its new token could
// hide a later holder even from a fenced resource.
func (q *Quorum) provenVotes() Mask { return q.Votes() &^ q.unproven() }

// Promote upgrades a shared lease to an exclusive one, in a separate attempt with a new token. The
// lease must be held in shared mode and still valid, with no round active. The
// shared lease continues during the promotion and after a failure.
func (q *Quorum) Promote(now clock.Instant) {
	// The calls get twice the response time of the round that counted the readers, because a conversion that
	// times out costs the reader its vote.
	limit := max(q.cfg.CallLimit, min(2*q.quorumRoundTrip(), q.cfg.AttemptTimeout/3))
	q.promotion = &promotion{votes: q.provenVotes(), token: q.targetToken, limit: limit}
	q.kind, q.mode = Convert, Exclusive
	q.attempt++
	q.phase = PhaseAcquiring
	q.failure = FailureNone
	if q.lingers() {
		q.attemptKind = attemptInTurn // a conversion does not wait in the stores
	}
	q.start = now
	q.targetToken++ // the new token must be above the reader's
	for i := range q.members {
		m := &q.members[i]
		q.promotion.tokens[i] = m.token
		m.reset()
		m.vote = rejected // only existing votes can be converted
		if q.promotion.votes.Has(i) {
			m.vote, m.want = pending, wantAcquire
			m.giveUpAt = now.Add(q.promotion.limit)
			q.flush(now, i)
		}
	}
	q.requestVotes(now)
}

// undoPromotion restores the shared lease after a failed promotion. It demotes every vote in a new
// attempt, whether or not the promotion reached it, so that all votes belong to one attempt again.
// It releases none, because the shared lease relies on them.
func (q *Quorum) undoPromotion(now clock.Instant, why Failure) {
	from := q.promotion
	q.failure = why
	q.targetToken = from.token
	q.rejectedCounter = 0
	q.promotion = nil
	q.inheritLongCalls()
	for i := range q.members {
		m := &q.members[i]
		gone := m.vote == rejected && m.outcome == NotHeld
		m.token = max(q.targetToken, from.tokens[i])
		if gone && !m.lapsed {
			m.absence = max(m.absence, absenceVanished)
		}
		q.challenged = q.challenged || m.forced
		if from.votes.Has(i) && !gone {
			m.vote = granted
		} else {
			m.vote = rejected
		}
	}
	if q.cfg.Bugs.has(BugUndoByRelease) {
		q.phase = PhaseHeld
		q.releaseAll(now)
		return
	}
	q.demoteVotes(now, q.ttl) // without repairs, because the promotion may have found the votes deleted; see repair
	q.checkRound(now)
}

// Demote starts a round that converts every vote to shared mode and extends it to ttl from now.
// The token is unchanged, so the caller keeps the same lease. The lock must be held and still
// valid, with no round active. Like Extend, it repairs stores without a vote. If the round fails,
// call Demote again.
func (q *Quorum) Demote(now clock.Instant, ttl time.Duration) {
	q.demoteVotes(now, ttl)
	q.repair(now)
	q.checkRound(now)
}

func (q *Quorum) demoteVotes(now clock.Instant, ttl time.Duration) {
	q.attempt++
	q.mode, q.phase = Shared, PhaseHeld
	q.startRound(now, ttl)
	q.dropWants()
	for i := range q.Votes().All() {
		q.request(now, i, wantDemote)
	}
}

// onDemoteResponse handles the response to a demotion. Only the lease's own token counts: a
// vote that a failed promotion had converted has a higher one, which other readers and
// writers may have seen.
func (q *Quorum) onDemoteResponse(now clock.Instant, i int, c call, a Response) {
	m := &q.members[i]
	q.noteFootprint(i, a)
	q.onExtendResponse(now, i, c, a)
	uncounted := a.Outcome == Granted && m.vote == rejected
	if uncounted && c.attempt == q.attempt && q.phase == PhaseHeld {
		m.staleVote = true
	}
}
