package quorum

import (
	"errors"
	"slices"

	"github.com/quorumlock/quorum/internal/engine/fanout"
)

// interrupted makes e match cause, the error of the context that ended the operation. A response
// that the caller did not wait for says nothing about its store, so e keeps matching [ErrNoQuorum]
// only if outage is set. If cause is nil, e is unchanged.
func (e *OpError) interrupted(cause error, outage bool) *OpError {
	if cause == nil {
		return e
	}
	if !outage {
		e.reasons = slices.DeleteFunc(e.reasons, func(reason error) bool { return reason == ErrNoQuorum })
	}
	e.reasons = append(e.reasons, cause)
	return e
}

// isOutage reports whether the stores that have failed rule out a quorum, whatever the outstanding
// responses are. errOf returns the error of a leaf.
func (c *CombinedStore) isOutage(errOf func(leaf int) error) bool {
	return !c.shape.IsQuorum(func(i int) bool {
		err := errOf(i)
		return err == nil || errors.Is(err, fanout.ErrPending)
	})
}

// withEndCause adds the reason why a wait ended to err.
func withEndCause(err, why error) error {
	if errors.Is(err, why) {
		return err
	}
	return withReasons(err, func(e *OpError) { e.reasons = append(e.reasons, why) })
}

// withReasons returns a copy of an [*OpError] to which edit has been applied, and any other error
// unchanged.
func withReasons(err error, edit func(*OpError)) error {
	e, ok := err.(*OpError)
	if !ok {
		return err
	}
	edited := *e
	edited.reasons = slices.Clone(e.reasons)
	edit(&edited)
	return &edited
}
