package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// A holder that loses its lock needs time to stop working before another client gets it. A lease with a margin therefore
// ends that long before its votes may expire. For example, with a TTL of 15 s and a margin of 3 s, a lease that cannot be
// renewed is lost after about 12 s, and its votes block other clients for the remaining 3 s.

// adoptMargin applies the configured margin to the validity that a round has just confirmed. Move does
// not, because the validity may still be that of a shorter TTL.
func (l *Lease) adoptMargin() {
	l.q.margin = l.configuredMargin()
}

// configuredMargin leaves the holder at least half of the TTL.
func (l *Lease) configuredMargin() time.Duration { return min(l.cfg.Margin, l.q.TTL()/2) }

// withinMargin reports whether no more than the margin is left of the validity.
func (l *Lease) withinMargin(now clock.Instant) bool {
	return l.q.Until().Sub(now) <= l.configuredMargin()
}

// currentMargin is zero for a provisional lease, under which no work is done.
func (l *Lease) currentMargin() time.Duration {
	if l.provisional {
		return 0
	}
	return l.q.margin
}

// ExpiresAt returns when the lease is lost unless it is renewed.
func (l *Lease) ExpiresAt() clock.Instant { return l.q.Until().Add(-l.currentMargin()) }

// expiringLead returns how long before the end of validity NoticeExpiring is due. The margin never
// moves the notice ahead of the timeout of the first renewal, because healthy leases would then emit it.
func (l *Lease) expiringLead() time.Duration {
	margin := l.currentMargin()
	if margin == 0 {
		return l.cfg.Expiring
	}
	overdue := l.q.TTL() - l.q.drift(l.q.TTL()) - l.cfg.RenewEvery - l.cfg.CallLimit
	return max(l.cfg.Expiring, min(l.cfg.Expiring+margin, overdue))
}
