package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file decides what a lease does while it holds the lock: when it renews, and how it ends. A renewal is a round,
// which extends all votes. For example, a lease with a TTL of 15 s starts a round every 5 s. If one fails, it retries
// after a backoff, and it is lost when its validity runs out. A lost lease releases nothing by itself, because its holder
// may still be working. Rounds never overlap, so the holder's own requests wait for the current one.

// extension is an extension that the holder requested.
type extension struct {
	serial uint32
	ttl    time.Duration
}

// requests holds the holder's pending requests.
type requests struct {
	extensions []extension  // for the next round
	extending  []extension  // in the current round
	changes    []modeChange // in order; the first may be in progress
	modeStep   modeStep     // progress of the first change
	backfill   uint32       // serial of a pending Lease.Backfill, or 0
}

func (l *Lease) ensureRequests() *requests {
	if l.requests == nil {
		l.requests = &requests{}
	}
	return l.requests
}

// expire ends the lease if it has expired according to the local clock.
func (l *Lease) expire(now clock.Instant) {
	if l.stage != StageHeld || l.cfg.Bugs.has(BugReviveLost) {
		return
	}
	switch {
	case now >= l.maxHoldAt:
		l.lose(LostMaxHold)
	case now >= l.heartbeatAt:
		l.lose(LostHeartbeat)
	case now >= l.ExpiresAt():
		l.lose(LostExpired)
	}
}

// Heartbeat makes the lease end at next unless Heartbeat is called again before then.
func (l *Lease) Heartbeat(now, next clock.Instant) {
	l.expire(now)
	l.heartbeatAt = next
	l.settle(now)
}

// settleHold emits the notices that are due for a held lease, and starts its next round or mode change.
func (l *Lease) settleHold(now clock.Instant) {
	l.checkExtension(now)
	l.settleChange(now)
	if l.stage != StageHeld {
		return
	}
	if l.q.Phase() == PhaseLost {
		switch {
		case l.q.membersWhere(func(m *member) bool { return m.forced }) != 0:
			l.lose(LostForced)
		case l.q.membersWhere(func(m *member) bool { return m.takenOver }) != 0:
			l.lose(LostTakenOver)
		default:
			l.lose(LostQuorum)
		}
		return
	}
	if now >= l.watchAt {
		l.watchAt = Never
		l.emit(Notice{Kind: NoticeStartWatch})
	}
	if now >= l.warnAt() {
		l.warned = true
		l.emit(Notice{Kind: NoticeExpiring})
	}
	if _, moves := l.NextMove(); moves || l.inRound() || l.q.Promoting() {
		return
	}
	switch r := l.requests; {
	case r != nil && len(r.extensions) > 0:
		r.extending, r.extensions = r.extensions, nil
		ttl := l.q.TTL()
		for _, w := range r.extending {
			ttl = max(ttl, w.ttl)
		}
		l.extend(now, ttl)
	case l.ChangingMode() && l.requests.modeStep == modeWaits:
		l.beginChange(now)
	case now >= l.renewAt && !l.deferred:
		l.extend(now, l.q.TTL())
	}
}

func (l *Lease) extend(now clock.Instant, ttl time.Duration) {
	l.q.timeouts.acquireDoublings = 0
	l.q.timeouts.roundDoublings = uint8(min(l.failedRounds, maxRoundDoublings))
	if l.demoting() {
		l.q.Demote(now, ttl) // votes cannot be extended before they all belong to one attempt again
	} else {
		l.q.Extend(now, ttl)
	}
	l.trackRound(now)
}

// RenewalDue reports whether it is time to start a renewal.
func (l *Lease) RenewalDue(now clock.Instant) bool { return l.stage == StageHeld && now >= l.renewAt }

// Renewing reports whether a round is in progress and has not yet succeeded.
func (l *Lease) Renewing() bool { return l.renewalStep == renewalUndecided }

// DeferRenewal sets whether due renewals must wait. It does not affect other timers.
func (l *Lease) DeferRenewal(renewal bool) { l.deferred = renewal }

// trackRound starts tracking a new round.
func (l *Lease) trackRound(now clock.Instant) {
	l.renewalStep = renewalUndecided
	l.roundAt = now
	l.checkExtension(now)
}

// checkExtension emits notices about the progress of the current round.
func (l *Lease) checkExtension(now clock.Instant) {
	if !l.inRound() {
		return
	}
	active, won := l.q.RoundState()
	if won && l.renewalStep == renewalUndecided {
		l.renewalStep = renewalWon
		l.warned = false
		l.failedRounds = 0
		l.q.timeouts.endAtMargin = false
		l.adoptMargin()
		l.renewAt = l.nextRenewal(l.roundAt)
		l.completeExtensions(true)
		l.emit(Notice{Kind: NoticeRenewed})
	}
	if active {
		// Even a round that has succeeded keeps the holder's next request waiting for a slow store. That store may be
		// about to report a Force, and a later round or promotion would not wait for its response.
		return
	}
	l.renewalStep = renewalNone
	if won {
		l.scheduleJoinRound(now)
	}
	if !won && l.q.Phase() == PhaseHeld {
		// Retry after a backoff of at most half a renewal period, so that at least two more
		// attempts fit before the lease expires. A demotion is retried even if the
		// lease is not renewed.
		every := l.renewEvery()
		if every == 0 && l.demoting() {
			every = l.q.TTL() / 3
		}
		l.failedRounds++
		if timedOut := now.Sub(l.roundAt) >= l.cfg.CallLimit; !timedOut { // the stores are not merely slow; see extendLimit
			l.q.timeouts.endAtMargin = l.currentMargin() > 0
		}
		if every > 0 {
			longest := every / 2
			if l.currentMargin() > 0 { // use the time that the margin leaves
				fits := l.ExpiresAt().Sub(now) / 4
				if l.failedRounds > 1 { // the first repetition must fit with any backoff
					fits = max(fits, l.cfg.BackoffMin)
				}
				longest = min(longest, fits)
			}
			l.renewAt = now.Add(min(l.pause(l.failedRounds), longest))
		}
		l.completeExtensions(false)
		l.emit(Notice{Kind: NoticeRenewFailed})
	}
}

func (l *Lease) completeExtensions(ok bool) {
	r := l.requests
	if r == nil {
		return
	}
	for _, w := range r.extending {
		l.emit(Notice{Kind: NoticeExtended, Serial: w.serial, OK: ok})
	}
	r.extending = nil
}

// nextRenewal returns when to renew a lease that was confirmed by requests sent at start.
func (l *Lease) nextRenewal(start clock.Instant) clock.Instant {
	if l.renewEvery() <= 0 {
		return Never
	}
	at := start.Add(l.renewEvery())
	if grain := clock.Instant(l.cfg.RenewGranularity); grain > 0 {
		at -= at % grain
	}
	return at
}

// Extend requests that the lease last for ttl from now. The resulting notice carries serial. It
// never shortens a lease: a shorter ttl acts as a renewal, whose result shows whether the lock is
// still held. Rounds never overlap, so the request waits for the current one.
func (l *Lease) Extend(now clock.Instant, serial uint32, ttl time.Duration) {
	l.expire(now)
	if l.stage == StageHeld {
		r := l.ensureRequests()
		r.extensions = append(r.extensions, extension{serial, ttl})
	} else {
		l.emit(Notice{Kind: NoticeExtended, Serial: serial})
	}
	l.settle(now)
}

// Release releases the lock, which immediately stops being held. Subsequent calls retry the stores
// that have not responded. The release is sent even after a loss, to signal that the holder has
// stopped.
func (l *Lease) Release(now clock.Instant) {
	l.expire(now)
	switch l.stage {
	case StageHeld:
		l.stage = StageReleased
		l.dropRequests()
	case StageLost, StageReleased:
	default:
		return
	}
	l.renewalStep = renewalNone
	if now < l.minHoldAt {
		// The release waits until MinHold has elapsed. No renewal is needed: MinHold is at most the
		// TTL, so the votes last long enough even if the process exits.
		l.releaseStep = releaseDelayed
		l.q.Lose()
		l.emit(Notice{Kind: NoticeReleaseDelayed})
	} else {
		l.sendRelease(now)
	}
	l.settle(now)
}

// BeginClose ends a lease because its Locker is closing, but releases nothing, because the holder
// may still be working. A held lease is reported as lost. Its votes are no longer renewed, and the
// lease is not done until they are released or may have expired.
func (l *Lease) BeginClose(now clock.Instant) {
	l.beginClose(now)
	l.settle(now)
}

func (l *Lease) beginClose(now clock.Instant) {
	l.expire(now)
	l.closing = true
	if l.stage == StageHeld {
		l.lose(LostClosed)
	}
}

// Close ends a lease because its Locker is closing. A held lease is reported as lost and is
// released. A lease that was already lost is released if its votes may remain. Close reports
// whether it started a release.
func (l *Lease) Close(now clock.Instant) bool {
	l.beginClose(now)
	closes := l.releaseStep == releaseOwed
	if closes {
		l.Release(now)
	} else {
		l.settle(now)
	}
	return closes
}

func (l *Lease) lose(why Reason) {
	l.stage = StageLost
	l.reason = why
	if votesMayRemain := why != LostExpired || l.currentMargin() > 0; votesMayRemain {
		l.releaseStep = releaseOwed
	}
	l.renewalStep = renewalNone
	l.q.Lose()
	l.dropRequests()
	l.emit(Notice{Kind: NoticeLost, Reason: why})
}

func (l *Lease) dropRequests() {
	if r := l.requests; r != nil {
		r.extending = append(r.extending, r.extensions...)
		r.extensions = nil
		l.completeExtensions(false)
		for l.ChangingMode() {
			l.endChange(false, FailureNone)
		}
	}
}

// startHolding enters StageHeld for a lease that was confirmed by requests sent at from.
func (l *Lease) startHolding(now, from clock.Instant) {
	l.stage, l.acquireState = StageHeld, nil
	l.roundAt = from // for wakeInterval, notifications trigger no renewal; most early ones are meant for waiters
	l.renewAt = l.nextRenewal(from)
	l.adoptMargin()
	l.StartMaxHold(now)
	if l.cfg.Watch && l.cfg.RenewEvery > 0 {
		l.watchAt = now.Add(watchAfter)
	}
	l.emit(Notice{Kind: NoticeAcquired})
}

// StartMaxHold counts MaxHold from now, even for a provisional lease.
func (l *Lease) StartMaxHold(now clock.Instant) {
	if l.cfg.MaxHold > 0 {
		l.maxHoldAt = now.Add(l.cfg.MaxHold)
	}
}

func (l *Lease) sendRelease(now clock.Instant) {
	l.releaseStep = releaseSent
	l.q.Release(now)
}

// settleRelease advances the releaseStep.
func (l *Lease) settleRelease(now clock.Instant) {
	switch {
	case l.releaseStep == releaseDelayed && now >= l.minHoldAt:
		l.sendRelease(now)
	case l.releaseStep == releaseOwed && now >= l.q.Until():
		l.releaseStep = releaseNone
	}
	if l.closing {
		l.q.shortenReleaseDeadline(now)
	}
	if l.releaseStep == releaseSent {
		if release := l.q.ReleaseState(); release.Decided {
			l.releaseStep = releaseNone
			l.emit(Notice{Kind: NoticeReleased, OK: l.cfg.Rule.Met(release.Responded)})
		}
	}
}
