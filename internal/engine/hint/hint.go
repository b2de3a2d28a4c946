// Package hint carries advice from a Locker to its stores in the context of a request. A store may ignore it.
package hint

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// Caller identifies one call that requests many keys at once and needs any one of them. A waiter for a semaphore with
// 64 slots sends 64 requests, which a store cannot tell from those of 64 unrelated locks. Each of them therefore
// carries an [Origin] in its context, with which package kvstore reads all slots in one request. The zero value is
// ready to use.
type Caller struct {
	_ byte // gives each Caller its own address
}

// Origin describes a request of a Caller. It is only advice. For all other requests, only Deadline may be set.
type Origin struct {
	Caller *Caller
	// MaySkipQueue means that the caller queues for other keys, so it cannot starve. Instead of keeping
	// an entry for this one, the store may announce a turn when the key is free.
	MaySkipQueue bool
	// Abandoned, if set, becomes true once the caller will neither use the key nor request it again as this owner.
	Abandoned *atomic.Bool
	// WaitEnded, if set, is closed once the caller has acquired or abandoned the key.
	WaitEnded <-chan struct{}
	// RoundTrip is how long an earlier request of the caller took.
	RoundTrip time.Duration
	// Deadline is when the caller gives up, if that is soon. The request's context does not end with the caller's.
	Deadline time.Time
}

// ErrSurplus is the reason for which a store rejects the acquisition of an abandoned key without sending it.
// The lock would be unavailable to others until its release, which waits behind the caller's other requests.
// The store also marks it as undelivered, which saves that release.
var ErrSurplus = errors.New("the caller no longer needs the lock")

// IsAbandoned reports whether the caller has no more use for the key.
func (o Origin) IsAbandoned() bool { return o.Abandoned != nil && o.Abandoned.Load() }

// IsKnownToWait reports whether the caller still waits for the key, and will signal when it stops.
func (o Origin) IsKnownToWait() bool { return o.WaitEnded != nil && !delay.IsClosed(o.WaitEnded) }

// Overdue returns the age at which a request may be waiting for a locked row or a dead connection. Its
// caller's other requests then share a second connection.
func Overdue(roundTrip, timeout time.Duration) time.Duration {
	const jitter = 10 * time.Millisecond // of scheduling and of the server's disk
	return min(max(3*roundTrip, jitter), Stalled(timeout))
}

// Stalled returns the age at which a request no longer counts toward its caller's connections, so that
// the requests behind it start while most of their time is left.
func Stalled(timeout time.Duration) time.Duration { return timeout / 4 }

type originKey struct{}

// WithOrigin returns a context for requests that have the origin o.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	if o.Caller == nil && o.Deadline.IsZero() {
		return ctx
	}
	return context.WithValue(ctx, originKey{}, o)
}

// OriginOf returns the origin of a request.
func OriginOf(ctx context.Context) Origin {
	o, _ := ctx.Value(originKey{}).(Origin)
	return o
}
