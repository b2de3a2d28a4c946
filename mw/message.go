// Package mw provides middleware that runs handlers under a lock: [Message] for messages and
// [HTTP] for requests. A function derives the lock key from each message or request. A store
// outage is never mistaken for contention, and a handler's context is canceled when its lock is
// lost.
//
// The separate module watermillmw does the same for Watermill routers. Packages cronmw and
// gocronmw run scheduled jobs once per tick, and [Tick] supports other schedulers. Package kubemw
// provides leader election for Kubernetes operators.
//
// The lock serializes handlers with the same key across all processes that use the same stores. It
// does not deduplicate, and a paused handler may write after losing its lock. [Lease] provides the
// fencing token with which a resource can reject such a write; see package fence.
package mw

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorumlock/quorum"
)

// ErrBusy means that another handler holds the message's key. The caller should return the message
// to the broker for redelivery (a negative acknowledgement with requeue). The returned error also
// matches [quorum.ErrHeld].
var ErrBusy = errors.New("mw: another handler holds the key")

// Busy is the policy for a message whose key is held by another handler.
type Busy uint8

// The policies for held keys.
const (
	// Requeue returns [ErrBusy], so that the message is delivered again. Each delivery counts toward
	// the broker's delivery limit, if it has one.
	Requeue Busy = iota
	// Drop returns nil, so that the message is acknowledged without being handled. It can lose a
	// message: if a consumer crashes or shuts down while handling one, the broker may redeliver it
	// while that consumer's lock is still held. Use Drop only if a later message makes up for a lost
	// one, as with requests to refresh a cache.
	Drop
	// Wait waits for the lock until the context is canceled, and then returns [ErrBusy]. It is the
	// safest policy if the broker limits deliveries.
	Wait
)

// Handler handles a message. An error means that it was not handled.
type Handler[M any] func(ctx context.Context, message M) error

// Message wraps handlers so that at most one message per key is handled at a time, across all
// processes that use the same stores. key returns the lock key for a message. If it fails, the
// message is not handled and its error is returned.
//
// The handler's context is canceled with the delivery's context or when the lock is lost; in the
// latter case its cause is a [*quorum.LostError]. A loss is joined to the handler's error, so such
// a message is never reported as handled. A failed release is not an error, because the message
// was handled and the lock expires after its TTL. [quorum.Locker.Close] cancels the context too, but
// the handler's result stands if it returns while Close waits.
//
// With [Requeue] and [Drop], a message waits for its lock only if options include quorum.Wait.
//
// Regardless of busy, an error matching [quorum.ErrNoQuorum] means that too few stores responded
// and the message was not handled.
//
// A deduplicator belongs inside the handler, and must record a message only once it is handled.
// Otherwise it discards the redelivery of a message that was busy or lost its lock.
func Message[M any](locks *quorum.Locker, key func(M) (string, error), busy Busy, options ...quorum.Option) func(Handler[M]) Handler[M] {
	if busy != Wait {
		options = append([]quorum.Option{quorum.Wait(0)}, options...)
	}
	return func(handle Handler[M]) Handler[M] {
		return func(ctx context.Context, message M) error {
			name, err := key(message)
			if err != nil {
				return fmt.Errorf("mw: derive the message's key: %w", err)
			}
			began := false
			var failed error
			err = locks.Do(ctx, name, func(ctx context.Context, lease *quorum.Lease) error {
				began = true
				failed = handle(contextWithLease(ctx, lease), message)
				return failed
			}, options...)
			switch {
			case began && !errors.Is(err, quorum.ErrLost):
				return failed
			case began || !errors.Is(err, quorum.ErrHeld):
				return err
			case busy == Drop && quorum.Held(ctx, name) != nil: // the caller's own lease is not another owner
				return nil
			}
			return errors.Join(ErrBusy, err)
		}
	}
}

type leaseKey struct{}

func contextWithLease(ctx context.Context, lease *quorum.Lease) context.Context {
	return context.WithValue(ctx, leaseKey{}, lease)
}

// Lease returns the lease under which a handler runs, or nil if there is none.
func Lease(ctx context.Context) *quorum.Lease {
	if ctx == nil {
		return nil
	}
	lease, _ := ctx.Value(leaseKey{}).(*quorum.Lease)
	return lease
}
