package batch

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// ErrNoConnection means that a call's batch was not sent and never will be. It says nothing about a repeat.
var ErrNoConnection = errors.New("no connection")

// connection decides once whether a batch may be sent: either Send connects first, or the callers give up first.
// They do not wait for Send, because some drivers ignore its context during the handshake.
type connection struct {
	once    sync.Once
	decided chan struct{}
	err     error // nil if the batch may be sent
}

// decide returns the argument of its first call.
func (c *connection) decide(err error) error {
	c.once.Do(func() {
		c.err = err
		close(c.decided)
	})
	return c.err
}

type connectionKey struct{}

// Connected reports that the batch of a [Lane] that has the context ctx is about to reach the server. If it
// returns an error, the batch must not be sent. It returns nil for other contexts.
func Connected(ctx context.Context) error {
	if c, ok := ctx.Value(connectionKey{}).(*connection); ok {
		return c.decide(nil)
	}
	return nil
}

// watchConnection lets [Connected] find f. A single call needs no such signal, because it waits for Send.
func (f *flight[Q, R]) watchConnection() {
	if len(f.calls) > 1 {
		f.connection = &connection{decided: make(chan struct{})}
		f.ctx = context.WithValue(f.ctx, connectionKey{}, f.connection)
	}
}

// awaitConnection waits until f connects or ends, and returns the error of a caller that has given up for cause.
func (f *flight[Q, R]) awaitConnection(cause error) error {
	select {
	case <-f.connection.decided:
	case <-f.ctx.Done():
	}
	unsent := fmt.Errorf("%w: %w", ErrNoConnection, cause)
	if decision := f.connection.decide(unsent); decision != nil {
		return unsent
	}
	return cause
}
