package batch

import (
	"context"
	"errors"
	"sync"
)

// ErrNoConnection means that a call's context is done, and that its batch was not sent and never will be. A copy
// from [Lane.Repeat] may still have reached the server.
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

// Connected records that a [Lane] is about to send a batch to the server. ctx is the batch's context. If Connected
// returns false, ctx is done and the batch must not be sent. It returns true for other contexts.
func Connected(ctx context.Context) (maySend bool) {
	if c, ok := ctx.Value(connectionKey{}).(*connection); ok {
		return c.decide(nil) == nil
	}
	return true
}

// watchConnection lets [Connected] find f. A single call needs no such signal, because it waits for Send.
func (f *flight[Q, R]) watchConnection() {
	if len(f.calls) > 1 {
		f.connection = &connection{decided: make(chan struct{})}
		f.ctx = context.WithValue(f.ctx, connectionKey{}, f.connection)
	}
}

// awaitConnection waits until f connects, and returns ErrNoConnection if f ends first. It never returns the error
// of Send, which would make a call that was canceled earlier look like an outage.
func (f *flight[Q, R]) awaitConnection() error {
	select {
	case <-f.connection.decided:
	case <-f.ctx.Done():
	}
	return f.connection.decide(ErrNoConnection)
}
