package httpconn

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// A client that retries a throttled request immediately adds to the server's overload. For example, after status 429
// with "Retry-After: 5", new acquisitions should wait five seconds. A holder whose lock expires in three cannot wait
// that long, so each call states the longest pause that it accepts.

const (
	// A throttled request without Retry-After is repeated with exponential backoff.
	firstBackoff = 10 * time.Millisecond
	maxRetries   = 5
	// MaxPause bounds the effect of one Retry-After header.
	MaxPause = time.Minute
)

// Throttle delays the requests to a server that has asked for fewer of them. It is safe for
// concurrent use.
type Throttle struct {
	// Rejected reports whether err shows that a request was throttled and had no effect, and
	// returns the response's Retry-After, or 0 if it has none.
	Rejected func(err error) (retryAfter time.Duration, ok bool)

	mu         sync.Mutex
	cause      error // the rejection that began the latest pause
	from, till time.Time
}

// Do calls send, and repeats it a few times while it is throttled. If the next attempt could not
// start before the deadline of ctx, Do returns the rejection immediately.
func (t *Throttle) Do(ctx context.Context, send func() error) error {
	for retry := 0; ; retry++ {
		err := send()
		if err == nil {
			return nil
		}
		retryAfter, ok := t.Rejected(err)
		if !ok {
			return err
		}
		retryAfter = min(retryAfter, MaxPause)
		t.pause(retryAfter, err)
		backoff := firstBackoff << retry
		if retry == maxRetries || !sleepInTime(ctx, retryAfter+backoff/2+rand.N(backoff)) {
			return err
		}
	}
}

func (t *Throttle) pause(d time.Duration, cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := time.Now(); d > 0 && now.Add(d).After(t.till) {
		t.cause = cause
		t.from, t.till = now, now.Add(d)
	}
}

// Admit delays a new call until the latest Retry-After has passed, but not beyond longest after
// that response. If the deadline of ctx comes first, it returns that rejection immediately.
func (t *Throttle) Admit(ctx context.Context, longest time.Duration) error {
	t.mu.Lock()
	cause, end := t.cause, t.from.Add(min(t.till.Sub(t.from), longest))
	t.mu.Unlock()
	if cause == nil {
		return nil
	}
	if left := time.Until(end); left > 0 && !sleepInTime(ctx, left) {
		return cause
	}
	return nil
}

// AdmitCall is like Admit with the deadline of c and the longest pause that its request accepts.
func (t *Throttle) AdmitCall(ctx context.Context, c *modelstore.Call) error {
	ctx, cancel := c.Bound(ctx)
	defer cancel()
	if c.Verb == request.Extend || c.Verb == request.Release {
		return t.Admit(ctx, HolderPause(c.Request.TTL))
	}
	return t.Admit(ctx, MaxPause)
}

// HolderPause returns the longest pause for the renewal or release of a vote with this TTL. A holder
// that waited for every Retry-After would have too few attempts to keep its lock.
func HolderPause(ttl time.Duration) time.Duration { return ttl / 30 }

// sleepInTime waits for d and returns true, unless ctx is done first or its deadline is too close.
func sleepInTime(ctx context.Context, d time.Duration) bool {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= d {
		return false
	}
	return delay.Sleep(ctx, d)
}
