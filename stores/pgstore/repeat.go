package pgstore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/batch"
	"github.com/quorumlock/quorum/internal/request"
)

// duplicates records the owners whose requests a [batch.Lane] has repeated. The slower copy may arrive after
// the owner's later requests, so these owners get the precautions of [quorum.Limits.Doubles]: no response
// rules out a vote, and a release leaves a tombstone.
type duplicates struct {
	owners sync.Map // from quorum.OwnerID to the time of its latest repeat
}

// allow reports whether o may be repeated, and if so records its owner for the lifetime of a tombstone.
//
// A rejected single attempt would need an additional release, whereas a waiter sends one in any case. The
// second copy of a release finds no vote, which a holder would take for the loss of its lock.
func (d *duplicates) allow(ctx context.Context, o *operation) bool {
	waits := o.verb == quorum.VerbAcquire && request.Queued(&o.Request)
	withdraws := o.verb == quorum.VerbRelease && batch.OriginOf(ctx).IsAbandoned()
	if !waits && !withdraws {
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
