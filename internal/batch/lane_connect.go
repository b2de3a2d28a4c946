package batch

import (
	"context"
	"errors"
	"sync"
)

// ErrNoConnection means that a call's context is done, and that its batch was not sent and never will be. It says
// nothing about a repeat.
var ErrNoConnection = errors.New("no connection")

// connectEvent is what ends a batch's wait for a connection.
type connectEvent int

const (
	connected    connectEvent = iota // the batch may be sent
	sendReturned                     // the calls have their results, and the batch's context did not cause them
	givenUp                          // the batch's context is done
)

// connection decides once whether a batch may be sent. Callers that give up do not wait for Send, because some
// drivers ignore its context during the handshake.
type connection struct {
	once    sync.Once
	decided chan struct{}
	first   connectEvent
}

// decide returns the argument of its first call.
func (c *connection) decide(event connectEvent) connectEvent {
	c.once.Do(func() {
		c.first = event
		close(c.decided)
	})
	return c.first
}

type connectionKey struct{}

// Connected records that the batch of a [Lane] that has the context ctx is about to reach the server. If it
// returns false, ctx is done and the batch must not be sent. It returns true for other contexts.
func Connected(ctx context.Context) (maySend bool) {
	if c, ok := ctx.Value(connectionKey{}).(*connection); ok {
		return c.decide(connected) == connected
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

// noteSendReturned lets callers that have given up report why f could not connect. Once the batch's context is
// done, that error may be another caller's cancellation.
func (f *flight[Q, R]) noteSendReturned() {
	if f.connection != nil && f.ctx.Err() == nil {
		f.connection.decide(sendReturned)
	}
}

// awaitConnection waits until f connects or ends.
func (f *flight[Q, R]) awaitConnection() connectEvent {
	select {
	case <-f.connection.decided:
	case <-f.ctx.Done():
	}
	return f.connection.decide(givenUp)
}
