package pgstore

import (
	"errors"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
)

// duplicates records the owners whose requests a lane has repeated. The slower copy may arrive after
// the owner's later requests, and put it back in the queue. No response to these owners therefore rules out
// an entry, and their releases leave tombstones.
type duplicates struct {
	owners sync.Map // from quorum.OwnerID to the time of its latest repeat
}

// allow reports whether o may be repeated, and if so records its owner for the lifetime of a tombstone.
//
// Only a poll of the queue may, because it never creates a vote. The protocol must know of every request that
// could restore a lost vote, and would not know of a late copy.
func (d *duplicates) allow(o *operation) bool {
	if o.verb != quorum.VerbAcquire || o.Kind != quorum.KindNew || o.Wait != quorum.WaitQueue {
		return false
	}
	id, now := o.Owner.ID, time.Now()
	d.owners.Store(id, now)
	time.AfterFunc(o.MaxTTL+o.Limit, func() { d.owners.CompareAndDelete(id, now) }) // exits without blocking
	return true
}

func (d *duplicates) has(o *operation) bool {
	_, ok := d.owners.Load(o.Owner.ID)
	return ok
}

// qualify removes the claim that o has left nothing behind, if a duplicate may have.
func (d *duplicates) qualify(o *operation, a reply, err error) (reply, error) {
	if d.has(o) {
		a.clean = false
		if quorum.OutcomeOf(err) == quorum.OutcomeUndelivered {
			err = unknownOutcome{err}
		}
	}
	return a, err
}

// unknownOutcome hides the outcome of an error from [quorum.OutcomeOf], but keeps its kind.
type unknownOutcome struct{ error }

func (e unknownOutcome) Is(target error) bool { return errors.Is(e.error, target) }
