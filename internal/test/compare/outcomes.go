package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorumlock/quorum"
)

// outcome names a measurement of a trial. Times are in seconds. Lower is better, except for done.
type outcome string

// Each call has one of these results.
const (
	done       outcome = "done" // for a service, the total time of ownership
	held       outcome = "held"
	gaveUp     outcome = "gave-up"
	noQuorum   outcome = "no-quorum"
	lost       outcome = "lost"
	otherError outcome = "other-error"
	shed       outcome = "shed"       // see maxPending
	unfinished outcome = "unfinished" // in progress when the run ended
)

const (
	medianWait   outcome = "p50" // for a service, a wait is a period without an owner
	tailWait     outcome = "p99"
	requests     outcome = "requests" // per unit of done
	idleRequests outcome = "idle-requests"
	moved        outcome = "moved" // partitions that were revoked
	repeatedJobs outcome = "repeated-jobs"
	overlaps     outcome = "overlaps"
	recovery     outcome = "recovery" // from the end of the fault to the last abnormal call or missing owner
	abnormal     outcome = "abnormal" // the share of abnormal calls, or of missing ownership, after recoveryLimit
)

// outcomes is the result of a trial. A missing entry is zero.
type outcomes map[outcome]float64

func (o outcomes) String() string {
	var fields []string
	for _, name := range slices.Sorted(maps.Keys(o)) {
		if o[name] != 0 {
			fields = append(fields, fmt.Sprintf("%s=%.4g", name, o[name]))
		}
	}
	return strings.Join(fields, " ")
}

func classify(err error) outcome {
	switch {
	case err == nil:
		return done
	case errors.Is(err, quorum.ErrLost):
		return lost
	case errors.Is(err, quorum.ErrNoQuorum):
		return noQuorum
	case errors.Is(err, quorum.ErrHeld):
		return held
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return gaveUp
	}
	return otherError
}

// percentile returns zero if there are no values.
func percentile(values []float64, percent int) float64 {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[len(values)*percent/100]
}
