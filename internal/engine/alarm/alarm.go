// Package alarm provides cheap timeouts for a goroutine's sequential calls.
package alarm

import (
	"context"
	"sync"
	"time"
)

// Alarm replaces context.WithTimeout for a goroutine that makes many calls. They share one timer, which saves a fifth of
// an acquisition's allocations. Timeouts are rare, so the timer keeps running after a call returns. For example, calls
// with a timeout of 1 s start at 0 s and at 0.8 s. The timer fires at 1 s, finds that the second call has time left, and
// is rearmed for 1.8 s. The zero Alarm is ready for use by one goroutine.
type Alarm struct {
	mu    sync.Mutex
	timer *time.Timer
	fires time.Time    // when the timer fires; zero if it is not armed
	call  *callContext // the current call, or nil
}

// Set starts a call that times out after limit. A callee may retain the context after Stop.
func (a *Alarm) Set(base context.Context, limit time.Duration) context.Context {
	a.mu.Lock()
	defer a.mu.Unlock()
	// Contexts that shared an allocation would keep each other's values alive. Those can refer to
	// further contexts, so a busy process would never free any of them.
	a.call = &callContext{Context: base, alarm: a, ends: time.Now().Add(limit)}
	return a.call
}

// Stop cancels the context of the current call.
func (a *Alarm) Stop() {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.call
	a.call = nil
	c.end(context.Canceled)
}

// Expire makes the current call, if there is one, time out now. Any goroutine may call it.
func (a *Alarm) Expire() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.call != nil {
		a.call.end(context.DeadlineExceeded)
	}
}

// Close stops the timer. No call may follow.
func (a *Alarm) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.timer != nil {
		a.timer.Stop()
	}
}

// fire cancels the current call if its deadline has passed.
func (a *Alarm) fire() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.fires = time.Time{}
	if c := a.call; c != nil && c.done != nil {
		a.setTimer(c)
	}
}

// setTimer arms the timer to fire no later than the call's deadline. The caller holds mu.
func (a *Alarm) setTimer(c *callContext) {
	left := time.Until(c.ends)
	switch {
	case left <= 0:
		c.end(context.DeadlineExceeded)
		return
	case !a.fires.IsZero() && !a.fires.After(c.ends):
		return
	case a.timer == nil:
		a.timer = time.AfterFunc(left, a.fire) // ends immediately; Close stops the timer
	default:
		a.timer.Reset(left)
	}
	a.fires = c.ends
}

// callContext carries the values of its base. It is done when its call returns or times out.
type callContext struct {
	context.Context
	alarm *Alarm
	ends  time.Time
	done  chan struct{} // created lazily; guarded by alarm.mu
	err   error         // guarded by alarm.mu
}

// end cancels the context. The caller holds alarm.mu.
func (c *callContext) end(why error) {
	if c.err != nil {
		return
	}
	c.err = why
	if c.done != nil {
		close(c.done)
	}
}

// Deadline returns the call's deadline.
func (c *callContext) Deadline() (time.Time, bool) { return c.ends, true }

// Done returns a channel that is closed when the call returns or times out.
func (c *callContext) Done() <-chan struct{} {
	a := c.alarm
	a.mu.Lock()
	defer a.mu.Unlock()
	if c.done != nil {
		return c.done
	}
	c.done = make(chan struct{})
	if c.err != nil {
		close(c.done)
	} else {
		a.setTimer(c)
	}
	return c.done
}

// Err returns why the context is done, or nil if it is not.
func (c *callContext) Err() error {
	c.alarm.mu.Lock()
	defer c.alarm.mu.Unlock()
	if c.err == nil && !time.Now().Before(c.ends) {
		c.end(context.DeadlineExceeded)
	}
	return c.err
}
