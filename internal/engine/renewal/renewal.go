// Package renewal divides the TTL of a lease between the time until a renewal, the renewal itself, and the margin in
// which the holder stops its work. For example, with a TTL of 15 s and a margin of 3 s, the renewal starts after 5 s. If
// it has not succeeded after about 12 s, the lease ends, although its votes still block other clients.
package renewal

import (
	"cmp"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Schedule holds the options that divide a TTL.
type Schedule struct {
	TTL        time.Duration
	Drift      time.Duration // the allowance for this TTL
	RenewEvery time.Duration // 0 selects the default
	Margin     time.Duration // negative selects the default
	NoRenew    bool
}

// Interval returns the time between renewals, or 0 if there are none.
func (s Schedule) Interval() time.Duration {
	if s.NoRenew {
		return 0
	}
	return cmp.Or(s.RenewEvery, core.DefaultRenewEvery(s.TTL))
}

// LeftAtRenewal returns the validity that remains when a renewal is due.
func (s Schedule) LeftAtRenewal() time.Duration {
	return max(s.TTL-s.Drift-s.Interval(), 0)
}

// MaxMargin returns the longest margin that leaves time for a renewal.
func (s Schedule) MaxMargin() time.Duration { return min(s.TTL/2, s.LeftAtRenewal()*4/5) }

// LeaseMargin returns the margin of a lease. For the default margin, it also returns the validity that
// must remain when a renewal times out. The margin takes at most half of what remains then, and the
// other half is for repeating the renewal.
func (s Schedule) LeaseMargin(callLimit time.Duration) (margin, reserve time.Duration) {
	switch {
	case s.Margin >= 0:
		return s.fitMargin(s.Margin), 0
	case s.NoRenew: // the holder's own schedule of extensions may rely on the whole TTL
		return 0, 0
	}
	reserve = s.fitMargin(core.DefaultMargin(s.TTL))
	afterTimeout := max(s.LeftAtRenewal()-callLimit, reserve)
	return min(reserve, afterTimeout/2), reserve
}

// fitMargin shortens a margin that is too long for this TTL, so that it shares the time equally with the renewal.
func (s Schedule) fitMargin(margin time.Duration) time.Duration {
	if margin > s.MaxMargin() {
		return s.LeftAtRenewal() / 2
	}
	return margin
}
