package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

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

// BeginProvisional is for a lease that has just been acquired, but whose holder is still waiting for
// something else. It lifts MaxHold and MinHold, and renews the lease even if renewal is disabled.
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
