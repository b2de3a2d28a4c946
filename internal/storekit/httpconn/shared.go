package httpconn

import (
	"context"
	"net"
	"net/http/httptrace"
	"time"
)

// Over HTTP/2, all requests share one connection, and a timeout does not close it. If that connection is dead, every
// later request times out too. Closing it could fail other requests, such as the application's own watch on a server
// that is merely slow. It is therefore drained: new requests use a new connection, and the old one closes when its
// requests have finished.

const (
	// drainInterval limits how often an HTTP/2 connection is drained, because each replacement costs
	// a server that may be overloaded a TLS handshake.
	drainInterval = time.Second
	// drainLimit bounds a call of [Tracker.Drain], which normally waits only for a local write.
	drainLimit = 250 * time.Millisecond
	// failureLimit is how long all requests on an HTTP/2 connection that cannot be drained must fail
	// before it is closed.
	failureLimit = 2 * time.Second
)

// sharedConn is the HTTP/2 connection of the latest request.
type sharedConn struct {
	conn         net.Conn  // nil if there is none
	failingSince time.Time // zero if no request has failed
	responses    int       // since failingSince, without those that reported a failure
}

// failShared records a failed request on the HTTP/2 connection. c.mu must be held.
func (c *Tracker) failShared(now time.Time) {
	switch s := &c.shared; {
	case s.failingSince.IsZero() || s.responses > 0:
		s.failingSince, s.responses = now, 0
	case c.Drain == nil && now.Sub(s.failingSince) >= failureLimit:
		closeNow(s.conn)
		*s = sharedConn{}
	}
}

// drainIfDue drains the HTTP/2 connection if a request on it has failed.
func (c *Tracker) drainIfDue() {
	if c.Drain == nil {
		return
	}
	c.draining.Lock()
	defer c.draining.Unlock()
	c.mu.Lock()
	now := time.Now()
	c.expire(now)
	due := !c.shared.failingSince.IsZero() && now.Sub(c.lastDrain) >= drainInterval
	c.mu.Unlock()
	if !due {
		return
	}
	// net/http stops reusing the connection before it writes the headers, so the request need not
	// wait for a response, which may never arrive.
	ctx, cancel := context.WithTimeout(context.Background(), drainLimit)
	defer cancel()
	c.Drain(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: cancel}))

	c.mu.Lock()
	defer c.mu.Unlock()
	c.shared, c.lastDrain = sharedConn{}, now
	if c.abandoned != nil {
		close(c.abandoned)
		c.abandoned = nil
	}
}

// Abandoned returns a channel that is closed when an HTTP/2 connection is next drained. A stream
// without a deadline, such as a watch, must then start over, because its connection may be dead.
func (c *Tracker) Abandoned() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.abandoned == nil {
		c.abandoned = make(chan struct{})
	}
	return c.abandoned
}
