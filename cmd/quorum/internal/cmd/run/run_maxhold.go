//go:build unix

package run

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/job"
)

// holdLimit tells whether the maximum hold is the reason for a short lease. The supervisor stops
// a job before its lease ends, so the lease itself cannot name that cause.
type holdLimit struct {
	name  string        // of the flag or setting
	max   time.Duration // 0 means unlimited
	since time.Time
}

// holdLimit returns the limit of a lock that has just been acquired.
func (r *runFlags) holdLimit() holdLimit {
	limit := holdLimit{name: "--max-hold", max: r.maxHold, since: time.Now()}
	if r.stores.Given("max-hold") {
		limit.name = "max_hold"
	}
	return limit
}

// endsLease reports whether the limit explains why no more than margin is left of the lease. It
// allows another margin, because the lease began a little before since.
func (l holdLimit) endsLease(margin time.Duration) bool {
	return l.max > 0 && l.max-time.Since(l.since) <= 2*margin
}

// explainShortLease returns the error for a lease that is too short to start the command.
func (l holdLimit) explainShortLease(key string, left, margin time.Duration) error {
	if l.endsLease(margin) {
		return fmt.Errorf("%s (%v) leaves no time on %q beyond --margin %v, so the command was not started; "+
			"increase %s or reduce --margin", l.name, l.max, key, margin, l.name)
	}
	return fmt.Errorf("acquiring %q took so long that only %v of the lease remains, which is less than --margin %v; "+
		"the command was not started", key, left, margin)
}

// explainStop returns the cause with which to report that the job is being stopped.
func (l holdLimit) explainStop(cause error, margin time.Duration) error {
	if errors.Is(cause, job.ErrNotRenewed) && l.endsLease(margin) {
		return fmt.Errorf("only --margin %v is left of %s (%v)", margin, l.name, l.max)
	}
	return cause
}
