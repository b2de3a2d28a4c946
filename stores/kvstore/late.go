package kvstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

// This file fails a call before a request that would time out, whose outcome would be unknown.

var errTooLate = fmt.Errorf("too little time is left for another request: %w", context.DeadlineExceeded)

// dropLate fails the calls for which isLate returns true. The batch continues without them.
func (b *batch) dropLate(isLate func(*job) bool) {
	b.jobs = slices.DeleteFunc(b.jobs, func(j *job) bool {
		late := isLate(j)
		if late {
			b.reject(j, cmp.Or(j.ctx.Err(), errTooLate))
		}
		return late
	})
}

func (j *job) hasLessThan(needed time.Duration) bool {
	deadline, ok := j.ctx.Deadline()
	return ok && time.Until(deadline) < needed
}

// wouldBeInterrupted reports whether an acquisition's next write would time out behind those of other clients.
// Its rollback would then add to the conflicts. One slow write does not count, because it may have hung.
func (b *batch) wouldBeInterrupted(j *job) bool {
	needed := slices.Min(b.lostWrites[:])
	return j.kind == acquiring && needed > 0 && j.hasLessThan(needed)
}
