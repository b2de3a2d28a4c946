package pgstore

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/internal/request"
)

// This file finds out whether notifications arrive. Every LISTEN connection begins with a test
// notification. Through a proxy, the store begins to doubt early, because a wrong doubt only causes a few polls
// until the notification arrives. It keeps waiting on the same connection, and warns only after a second timeout.

// Values of delivery.state.
const (
	deliveryUntested = iota
	deliveryWorks
	deliveryDoubtful // the last wait for a test notification timed out
	deliveryBroken   // the last two waits timed out
)

const (
	firstPatience = 20 * time.Millisecond  // of the first wait through a proxy
	laterPatience = 300 * time.Millisecond // of the wait after a timeout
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
}

// failing reports whether the last wait timed out.
func (d *delivery) failing() bool { return d.state.Load() >= deliveryDoubtful }

// postponeRetest records that a test has ended without its notification.
func (d *delivery) postponeRetest() {
	if d.state.Load() == deliveryBroken {
		d.retestAt.Store(int64(uptime() + retestPause))
	}
}

// awaitThroughProxy waits for n until ctx is done, and records each timeout on the way. Only the first timeout
// wakes the waiters, because another early poll would take the turn of a legacy waiter.
func (s *Store) awaitThroughProxy(ctx context.Context, n testNotification) error {
	if s.delivery.state.Load() == deliveryUntested {
		if err := n.await(ctx, firstPatience); !errors.Is(err, errNotDelivered) {
			return err
		}
		s.delivery.failed()
		s.listener.wakeAll()
	}
	if s.delivery.state.Load() == deliveryDoubtful {
		if err := n.await(ctx, laterPatience); !errors.Is(err, errNotDelivered) {
			return err
		}
		s.delivery.failed()
	}
	err := n.await(ctx, listenLimit)
	if err != nil {
		s.delivery.postponeRetest()
	}
	return err
}

// awaitRetest waits until a LISTEN connection is worth opening. It returns false if ctx is canceled first.
func (d *delivery) awaitRetest(ctx context.Context) bool {
	left := time.Duration(d.retestAt.Load()) - uptime()
	return left <= 0 || pause(ctx, left)
}

// MissesNotifications reports whether the latest test notification of [Store.Watch] is overdue.
// The waiters of a [quorum.Locker] then poll more often. After a second timeout,
// it also returns advice, which the Locker reports as [quorum.EventAdvice].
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
	_, _, end, err := s.connectListener(ctx, func(ctx context.Context, n testNotification) error {
		return n.await(ctx, laterPatience)
	})
	if err == nil {
		end()
	} else if errors.Is(err, errNotDelivered) && ctx.Err() == nil {
		return errNotDelivered.Error()
	}
	return ""
}
