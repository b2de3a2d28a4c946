package kvstore

import (
	"context"
	"slices"
	"time"
)

// A semaphore's requests share connections, so they leave few idle ones behind. This file lets holders wait for
// those if the driver cannot open more.

type waitPermitKey struct{}

// waitPermit is in the context of a turn that serves a holder after a semaphore.
type waitPermit struct {
	scheduler *scheduler
	shared    time.Time // see scheduler.shared
}

// dialFailure is the latest report of [NoteFailedDial].
type dialFailure struct {
	at      time.Time
	message string // not the error, whose kind would look like the server's response to another request
}

// MayWait reports whether the request to a [Pool] that has the context ctx should wait for an open connection if
// a new one fails or hangs. It returns true for renewals and releases within lifetime of a semaphore's last request,
// because a semaphore keeps the pool small. Other requests should fail, because they would overload the open
// connections. Pass the pool's maximum connection lifetime, or math.MaxInt64 if it has none.
func MayWait(ctx context.Context, lifetime time.Duration) bool {
	p, ok := ctx.Value(waitPermitKey{}).(waitPermit)
	return ok && time.Since(p.shared) < lifetime
}

// NoteFailedDial tells the store why the request that has the context ctx got no new connection. A request that
// waits because of [MayWait] may never return that error. The store therefore adds the message of err to the timeouts
// of queued requests. The message must contain no secret.
//
// It does nothing unless ctx belongs to a renewal or release after a semaphore.
func NoteFailedDial(ctx context.Context, err error) {
	if p, ok := ctx.Value(waitPermitKey{}).(waitPermit); ok && err != nil {
		p.scheduler.mu.Lock()
		defer p.scheduler.mu.Unlock()
		p.scheduler.failedDial = dialFailure{time.Now(), err.Error()}
	}
}

// turnContext returns the context with the values for a turn of the given jobs. s.mu must be held.
func (s *scheduler) turnContext(jobs []*job) context.Context {
	isHolder := func(j *job) bool { return j.kind == holding }
	if s.shared.IsZero() || !slices.ContainsFunc(jobs, isHolder) {
		return jobs[0].ctx
	}
	return context.WithValue(jobs[0].ctx, waitPermitKey{}, waitPermit{s, s.shared})
}
