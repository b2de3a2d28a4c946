// Package expvarlocks publishes a Locker's metrics with package expvar, which serves them at
// /debug/vars on http.DefaultServeMux.
//
//	expvarlocks.Publish("locks", locks)
package expvarlocks

import (
	"context"
	"errors"
	"expvar"

	"github.com/quorumlock/quorum"
)

// Publish publishes a Locker's metrics as the variable name, with these fields:
//
//   - held: locks that this process currently holds
//   - acquisitions: counts by result; see [quorum.Event.Result]
//   - waited_seconds, held_seconds: totals over acquired and ended locks, respectively
//   - renewals: counts of successful and failed renewals
//   - losses: lost locks, by reason
//   - store_errors: calls without a definite response, by store
//   - spare_stores: how many more stores may fail, or null after Close; each read queries the stores
//
// Call Publish before acquiring the first lock. Package expvar panics if a name is published twice.
func Publish(name string, locks *quorum.Locker) {
	v := metrics{
		Map: new(expvar.Map), acquisitions: new(expvar.Map), renewals: new(expvar.Map), losses: new(expvar.Map), storeErrors: new(expvar.Map),
		held: new(expvar.Int), waited: new(expvar.Float), heldFor: new(expvar.Float),
	}
	v.Set("held", v.held)
	v.Set("acquisitions", v.acquisitions)
	v.Set("waited_seconds", v.waited)
	v.Set("held_seconds", v.heldFor)
	v.Set("renewals", v.renewals)
	v.Set("losses", v.losses)
	v.Set("store_errors", v.storeErrors)
	v.Set("spare_stores", expvar.Func(func() any {
		status, err := locks.Inspect(context.Background(), "health") // any key
		if err != nil || isClosed(locks) {
			return nil
		}
		return status.Spare
	}))
	locks.Observe(v.observe)
	expvar.Publish(name, v)
}

// metrics holds the metrics of one Locker.
type metrics struct {
	*expvar.Map
	acquisitions, renewals, losses, storeErrors *expvar.Map
	held                                        *expvar.Int
	waited, heldFor                             *expvar.Float
}

func (v metrics) observe(e quorum.Event) {
	switch e.Kind {
	case quorum.EventAcquired:
		v.held.Add(1)
		v.waited.Add(e.Took.Seconds())
		v.acquisitions.Add(e.Result(), 1)
	case quorum.EventFailed:
		v.acquisitions.Add(e.Result(), 1)
	case quorum.EventRenewed, quorum.EventRenewFailed:
		v.renewals.Add(e.Kind.String(), 1)
	case quorum.EventStoreFailed, quorum.EventStoreRecovered:
		v.storeErrors.Add(e.Store, int64(e.Failures))
	}
	if e.Ended {
		v.held.Add(-1)
		v.heldFor.Add(e.Took.Seconds())
		if lost, ok := errors.AsType[*quorum.LostError](e.Err); ok {
			v.losses.Add(lost.Reason.String(), 1)
		}
	}
}

// isClosed reports whether locks is closed. Inspect would report its stores as unavailable, whereas
// a watch of an invalid key returns without contacting them.
func isClosed(locks *quorum.Locker) bool {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return errors.Is(locks.WatchLeader(ctx, "", func(string) {}), quorum.ErrClosed)
}
