package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// A provisional lease has been acquired, but its holder cannot use it yet. For example, AcquireAll has the lock on its
// first key, and waits a minute for the second. That minute must not count toward MaxHold or MinHold, and the first lease
// must stay alive even if renewal is disabled. It needs no margin either, which is the time that a lease reserves for its
// holder to stop working.

// ExpectProvisional announces BeginProvisional before the first attempt, to which the margin then does not apply.
func (l *Lease) ExpectProvisional() { l.provisional = true }

// CheckMargin ends a provisional lease that EndProvisional would end at once.
func (l *Lease) CheckMargin(now clock.Instant) {
	if l.stage == StageHeld && l.q.Until().Sub(now) <= l.q.margin {
		l.provisional = false
	}
	l.expire(now)
	l.settle(now)
}

// BeginProvisional makes a lease that has just been acquired provisional.
func (l *Lease) BeginProvisional() {
	l.provisional, l.warned = true, false
	l.maxHoldAt, l.minHoldAt = Never, -Never
	l.renewAt = min(l.renewAt, l.nextRenewal(l.roundAt))
}

// EndProvisional starts the limits on holding. MinHold counts from the latest round, because the votes
// must outlast it without another one.
func (l *Lease) EndProvisional(now clock.Instant) {
	l.expire(now)
	l.provisional = false
	if l.stage == StageHeld {
		l.minHoldAt = l.roundAt.Add(l.cfg.MinHold)
		l.StartMaxHold(now)
		if l.cfg.RenewEvery == 0 {
			l.renewAt = Never
		}
	}
	l.settle(now)
}

// renewEvery returns the interval between renewals, or 0 if there are none.
func (l *Lease) renewEvery() time.Duration {
	if l.provisional && l.cfg.RenewEvery == 0 {
		return l.q.TTL() / 3
	}
	return l.cfg.RenewEvery
}
