package pgstore

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/internal/request"
)

// This file finds out whether notifications arrive. Every LISTEN connection begins with a test
// notification. The first test through a proxy is brief, because a wrong result only causes a few polls
// until the next test. Only a second failure is reported to the user.

// Values of delivery.state.
const (
	deliveryUntested = iota
	deliveryWorks
	deliveryDoubtful // the last test failed
	deliveryBroken   // the last two tests failed
)

const (
	firstPatience = 20 * time.Millisecond  // of the first test through a proxy
	laterPatience = 300 * time.Millisecond // of the tests after a failure
	retestPause   = 30 * time.Second       // between tests while delivery is broken
)

// errNotDelivered means that LISTEN succeeded but no notification arrived.
var errNotDelivered = request.ErrNotNotified

// delivery holds the results of the tests. Only the listener changes it.
type delivery struct {
	state    atomic.Int32
	retestAt atomic.Int64 // the uptime before which no test begins
}

func (d *delivery) succeeded() {
	d.state.Store(deliveryWorks)
	d.retestAt.Store(0)
}

func (d *delivery) failed() {
	if !d.failing() {
		d.state.Store(deliveryDoubtful)
		return
	}
	d.state.Store(deliveryBroken)
	d.retestAt.Store(int64(uptime() + retestPause))
}

// failing reports whether the last test failed.
func (d *delivery) failing() bool { return d.state.Load() >= deliveryDoubtful }

// delayRepeatedFailure waits if err only confirms the previous test. Waiters poll whenever a watch ends, and
// an early poll would take the turn of a legacy waiter, whose own watch fails only after listenLimit.
func (d *delivery) delayRepeatedFailure(ctx context.Context, err error) {
	if errors.Is(err, errNotDelivered) && d.state.Load() == deliveryBroken {
		pause(ctx, listenLimit-laterPatience)
	}
}

// patience returns how long the next test waits for a notification through a proxy.
func (d *delivery) patience() time.Duration {
	switch d.state.Load() {
	case deliveryUntested:
		return firstPatience
	case deliveryWorks:
		return listenLimit
	}
	return laterPatience
}

// awaitRetest waits until a LISTEN connection is worth opening. It returns false if ctx is canceled first.
func (d *delivery) awaitRetest(ctx context.Context) bool {
	left := time.Duration(d.retestAt.Load()) - uptime()
	return left <= 0 || pause(ctx, left)
}

// MissesNotifications reports whether the latest test notification of [Store.Watch] failed to arrive.
// The waiters of a [quorum.Locker] then poll more often. Once two tests in a row
// have failed, it also returns advice, which the Locker reports as [quorum.EventAdvice].
//
// misses is false for up to 10 s after any pooled client has found a client of an earlier release waiting for key.
// That client would starve among waiters that poll faster.
func (s *Store) MissesNotifications(key string) (misses bool, advice error) {
	if s.delivery.state.Load() == deliveryBroken {
		advice = errNotDelivered
	}
	return s.delivery.failing() && s.legacyWaiters.left(key) <= 0, advice
}

// HandoverHint sends a test notification for quorum doctor, and returns advice if a proxy does not
// deliver it. Otherwise it returns "".
func (s *Store) HandoverHint(ctx context.Context) string {
	if !s.limits.Watches {
		return ""
	}
	_, _, end, err := s.connectListener(ctx, laterPatience)
	if err == nil {
		end()
	} else if errors.Is(err, errNotDelivered) && ctx.Err() == nil {
		return errNotDelivered.Error()
	}
	return ""
}
