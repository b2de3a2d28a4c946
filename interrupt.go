package quorum

import (
	"errors"
	"slices"

	"github.com/quorumlock/quorum/internal/fanout"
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
