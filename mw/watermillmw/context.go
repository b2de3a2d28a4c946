package watermillmw

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// A handler's context leaves the lock with the messages that the handler publishes or returns.
// Publishers and later handlers reject a message whose context is canceled, and the router would then
// repeat it forever. The release of the lock must therefore not cancel that context.

// runHandler calls next with msg. held is canceled with the delivery, and when the lock is lost or released.
func runHandler(held context.Context, msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	delivery := msg.Context()
	ctx := newHandlerContext(delivery, held)
	defer ctx.handlerReturned()
	msg.SetContext(ctx)
	defer msg.SetContext(delivery)

	produced, err := next(msg)
	for _, out := range produced {
		if out != nil && ctx.isAncestorOf(out.Context()) { // later middleware may have canceled a context in between
			out.SetContext(withValues(delivery, out.Context()))
		}
	}
	return produced, err
}

// valuesContext takes its cancellation from one context and its values from another.
type valuesContext struct {
	context.Context
	values context.Context
}

func withValues(ctx, values context.Context) valuesContext {
	return valuesContext{ctx, context.WithoutCancel(values)}
}

func (c valuesContext) Value(key any) any {
	if value := c.values.Value(key); value != nil {
		return value
	}
	return c.Context.Value(key) // context.Cause finds the cancellation this way
}

// handlerContext is canceled with the delivery, or if the lease ends while the handler runs.
type handlerContext struct {
	valuesContext
	delivery, held context.Context
	cancel         context.CancelCauseFunc
	stopWatching   func() bool
	returned       atomic.Bool
}

func newHandlerContext(delivery, held context.Context) *handlerContext {
	own, cancel := context.WithCancelCause(delivery)
	c := &handlerContext{valuesContext: withValues(own, held), delivery: delivery, held: held, cancel: cancel}
	c.stopWatching = context.AfterFunc(held, c.cancelIfLost)
	return c
}

// Done and Err check the lease first, because timers fire late after a process pause.
func (c *handlerContext) Done() <-chan struct{} {
	c.cancelIfLost()
	return c.Context.Done()
}

func (c *handlerContext) Err() error {
	c.cancelIfLost()
	return c.Context.Err()
}

func (c *handlerContext) Value(key any) any {
	if key == any(c) {
		return c
	}
	return c.valuesContext.Value(key)
}

func (c *handlerContext) isAncestorOf(ctx context.Context) bool { return ctx.Value(c) != nil }

func (c *handlerContext) cancelIfLost() {
	// The release follows the handler's return, so returned must be read after held.
	if c.held.Err() != nil && !c.returned.Load() && c.delivery.Err() == nil {
		c.cancel(context.Cause(c.held))
	}
}

// contextLimit is how long a handler's context can outlive the handler. Subscribers normally cancel
// a delivery when it is acknowledged, but one that shares a context among its messages would
// otherwise keep all their contexts in memory.
const contextLimit = 5 * time.Minute

func (c *handlerContext) handlerReturned() {
	c.cancelIfLost()
	c.returned.Store(true)
	c.stopWatching()
	if c.delivery.Done() != nil {
		cancel := c.cancel // the timer must not retain the lease
		timer := time.AfterFunc(contextLimit, func() { cancel(nil) })
		context.AfterFunc(c.Context, func() { timer.Stop() })
	}
}
