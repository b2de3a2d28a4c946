// Package httpconn replaces HTTP connections that no longer lead to a working server, and delays
// requests to a server that is throttling them.
package httpconn

import (
	"context"
	"crypto/tls"
	"net"
	"net/http/httptrace"
	"sync"
	"time"
)

// net/http keeps reusing a connection until it reports an error, which a silently dropped one never does. For
// example, a gateway drops a client's 20 idle connections. Each of the next 20 requests would take one and time out,
// and a holder could lose its lock meanwhile. After the first timeout, a [Tracker] therefore replaces all connections
// that were idle when that request was sent.

// MaxIdle is how long a connection may be idle and still be used. A request on one that a gateway has
// dropped would time out, and cannot be repeated. Common gateways allow at least four minutes. A [Tracker]
// enforces the limit for HTTP/1.
const MaxIdle = 3 * time.Minute

// Tracker replaces connections that net/http would keep using: those that a NAT or load
// balancer has dropped silently, and those to a failed server whose address has moved. After
// a timeout net/http closes only the connection of that request, and over HTTP/2 not even
// that one. A Tracker works with any client, since it needs no access to the transport.
//
// An HTTP/1 connection is closed only while no other request uses it. An HTTP/2 connection may
// carry requests that the Tracker cannot see, so it is drained instead; see [Tracker.Drain].
//
// The zero value is ready to use.
type Tracker struct {
	// Drain sends a harmless request with the header "Connection: close" through the client, and
	// ignores the outcome. net/http then opens a new HTTP/2 connection for later requests, and closes
	// the old one when its requests have finished. Drain must not call Trace, and must be set
	// before the first request.
	//
	// If Drain is nil, the only way to replace an HTTP/2 connection is to close it, which fails its
	// requests. That happens once all traced requests on it have failed for two seconds.
	Drain func(context.Context)

	draining sync.Mutex // held during Drain, so that no request overtakes it

	mu           sync.Mutex
	pending      map[*tracedRequest]bool // sent, with a deadline and no response yet
	lastResponse time.Time
	staleBefore  time.Time // HTTP/1 connections that were idle at this time are not reused
	shared       sharedConn
	lastDrain    time.Time
	abandoned    chan struct{} // see Abandoned; nil until it is needed
}

// tracedRequest is a request from Trace. Tracker.mu guards its fields.
type tracedRequest struct {
	conn           net.Conn
	sent, deadline time.Time
	pooled         bool // conn is an HTTP/1 connection that was idle and is not known to be stale
}

// Trace returns the context for one request. If the deadline of ctx passes before the response
// starts, the connections that have been silent since the request was sent are replaced: its
// own and the idle ones.
func (c *Tracker) Trace(ctx context.Context) context.Context {
	c.drainIfDue()
	r := &tracedRequest{}
	r.deadline, _ = ctx.Deadline()
	stop := context.AfterFunc(ctx, func() { // ends without blocking
		c.mu.Lock()
		defer c.mu.Unlock()
		c.expire(time.Now())
		delete(c.pending, r)
	})
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) {
			// Closing a stale connection here also catches those that no traced request has
			// used. Nothing has been written yet, so net/http retries on another one.
			if stale := c.assign(ctx, r, info); stale {
				retire(info.Conn)
			}
		},
		GotFirstResponseByte: func() {
			stop()
			c.mu.Lock()
			defer c.mu.Unlock()
			c.lastResponse = time.Now()
			c.shared.responses++
			delete(c.pending, r)
		},
	})
}

// assign records the connection of a request, and reports whether it is an HTTP/1 connection that must not be used.
func (c *Tracker) assign(ctx context.Context, r *tracedRequest, info httptrace.GotConnInfo) (stale bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r.conn, r.sent, r.pooled = info.Conn, time.Now(), false
	c.expire(r.sent) // a retry may get here before the end of an earlier context has been handled
	if c.pending == nil {
		c.pending = map[*tracedRequest]bool{}
	}
	if r.deadline.After(r.sent) && ctx.Err() == nil {
		c.pending[r] = true
	}
	switch {
	case r.conn == c.shared.conn:
	case isHTTP2(r.conn):
		c.shared = sharedConn{conn: r.conn}
	case info.WasIdle:
		stale = info.IdleTime > MaxIdle || r.sent.Add(-info.IdleTime).Before(c.staleBefore)
		r.pooled = !stale
	}
	return stale
}

// expire handles the requests that have timed out. c.mu must be held.
func (c *Tracker) expire(now time.Time) {
	for r := range c.pending {
		if now.Before(r.deadline) {
			continue
		}
		delete(c.pending, r)
		// net/http itself closes the HTTP/1 connection of a request that has timed out.
		if r.conn == c.shared.conn && c.lastResponse.Before(r.sent) {
			c.failShared(now)
		}
		if r.sent.After(c.staleBefore) {
			c.staleBefore = r.sent
		}
	}
}

// Quiet returns the time since the last response.
func (c *Tracker) Quiet() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.lastResponse)
}

// Reconnect replaces the connections that later requests would reuse. Call it once for each response
// in which a server reports that it is unavailable, because a new connection may reach another
// server. Do not call it for throttling: a new connection would only add to the load.
func (c *Tracker) Reconnect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.staleBefore = time.Now()
	if c.shared.conn != nil {
		c.shared.responses--
		c.failShared(c.staleBefore)
	}
}

// Failed replaces the idle HTTP/1 connections if a request with a deadline has found one of them dead,
// because they probably broke together. Call it when a request fails without a response, before its
// context ends.
//
// The failure of a new connection changes nothing: at the server's connection limit, or with an expired
// certificate, only the open ones still work. net/http itself replaces a broken HTTP/2 connection.
func (c *Tracker) Failed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for r := range c.pending {
		if r.pooled && isClosed(r.conn) {
			r.pooled, c.staleBefore = false, time.Now()
		}
	}
}

// isClosed has no effect on an open HTTP/1 connection, because net/http sets no deadline on it.
func isClosed(conn net.Conn) bool { return conn.SetWriteDeadline(time.Time{}) != nil }

// retire closes an idle HTTP/1 connection that a request is about to use. If net/http noticed that only
// while writing a large body, it would not retry. retire therefore makes the transport's pending read fail,
// and waits for up to about 30 ms until the transport has closed the connection itself.
func retire(conn net.Conn) {
	defer closeNow(conn)
	for pause := time.Microsecond; pause < 20*time.Millisecond; pause *= 2 {
		if err := conn.SetDeadline(time.Unix(1, 0)); err != nil { // it is closed
			return
		}
		time.Sleep(pause)
	}
}

// closeNow closes a connection without sending the TLS close_notify alert, which could block.
func closeNow(conn net.Conn) {
	if t, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = t.NetConn()
	}
	_ = conn.Close()
}

func isHTTP2(conn net.Conn) bool {
	t, ok := conn.(*tls.Conn)
	return ok && t.ConnectionState().NegotiatedProtocol == "h2"
}
