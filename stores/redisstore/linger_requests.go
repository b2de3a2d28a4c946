package redisstore

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// This file manages the lifetime of lingering requests, which wait in the server behind a BLPOP (see linger.go).
// go-redis cannot interrupt such a read, so each request runs on a goroutine that can outlast its caller. For example,
// if the caller's context is canceled, the caller returns immediately, while the goroutine ends the BLPOP with a push,
// reads the response and keeps the connection for the next request. Close waits for those goroutines.

// lingering tracks the requests of a store that wait in the server, each on its own connection.
type lingering struct {
	client     *redis.Client // nil if no request can linger
	owned      bool          // the store owns the client
	closing    chan struct{} // closed by stop
	goroutines sync.WaitGroup

	mu     sync.Mutex
	busy   map[*blockingConn]string // for each connection in use, the digest of its request's owner
	idle   []*blockingConn          // the most recently used is last
	closed bool
	ended  chan struct{} // closed when all goroutines have ended after stop
}

// take returns a connection for a request, or nil if the store is closed or has no room for another. The
// caller must pass it to start or put.
func (l *lingering) take(scripts *scriptSet, digest string) *blockingConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || !l.reserveConnection() {
		return nil
	}
	conn := l.takeIdle(scripts)
	if conn == nil {
		conn = l.newConn()
	}
	conn.turn = make(chan struct{}, 1)
	l.busy[conn] = digest
	l.goroutines.Add(1)
	return conn
}

// takeIdle removes and returns an idle connection that is not outdated, or nil. The caller holds mu.
func (l *lingering) takeIdle(scripts *scriptSet) *blockingConn {
	for len(l.idle) > 0 {
		last := len(l.idle) - 1
		conn := l.idle[last]
		l.idle = slices.Delete(l.idle, last, last+1)
		conn.expiry.Stop()
		if !conn.outdatedBy(scripts) {
			return conn
		}
		l.discard(conn)
	}
	return nil
}

// put ends the use of a connection, and keeps it for a while if it works.
func (l *lingering) put(conn *blockingConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.goroutines.Done()
	delete(l.busy, conn)
	l.unreserveConnection()
	if l.closed || conn.scripts == nil {
		l.discard(conn)
		return
	}
	l.idle = append(l.idle, conn)
	conn.expiry = time.AfterFunc(l.idleTimeout(), func() { l.expire(conn) }) // ends without waiting for the server
}

// expire discards a connection if it is still idle.
func (l *lingering) expire(conn *blockingConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.idle, conn); i >= 0 {
		l.idle = slices.Delete(l.idle, i, i+1)
		l.discard(conn)
	}
}

// start calls use on another goroutine, because go-redis does not interrupt a read when ctx is
// canceled, and then puts the connection back. The channel receives an error if use did not return.
func (l *lingering) start(ctx context.Context, conn *blockingConn, limit time.Duration, use func(context.Context)) <-chan error {
	done := make(chan error, 1)
	go func() { // ends with the response or a timeout, which stop brings forward
		err := errAborted
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("the client panicked: %v", p)
			}
			l.put(conn)
			done <- err
		}()
		ctx, cancel := request.Bound(ctx, limit)
		defer cancel()
		use(ctx)
		err = nil
	}()
	return done
}

// onTurn signals the requests of an owner whose turn was published.
func (l *lingering) onTurn(digest string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for conn, owner := range l.busy {
		if owner == digest && len(conn.turn) == 0 {
			conn.turn <- struct{}{}
		}
	}
}

// waitUntilPushIsDue waits until the store must end a request's BLPOP itself. It returns false if the server has
// responded first.
func (l *lingering) waitUntilPushIsDue(ctx context.Context, after time.Duration, turn, responded <-chan struct{}) bool {
	timer := time.NewTimer(after)
	defer timer.Stop()
	for {
		select {
		case <-turn:
			timer.Reset(turnGrace)
			turn = nil
			continue
		case <-responded:
		case <-timer.C:
		case <-ctx.Done():
		case <-l.closing:
		}
		return !delay.IsClosed(responded)
	}
}

// stop ends the delay of every request, closes the store's own connections, and keeps later ones from lingering.
func (l *lingering) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	l.closed, l.ended = true, make(chan struct{})
	close(l.closing)
	for _, conn := range l.idle {
		conn.expiry.Stop()
		l.discard(conn)
	}
	l.idle = nil
	for conn := range l.busy {
		l.discard(conn)
	}
	go func() { // ends with the last request
		l.goroutines.Wait()
		close(l.ended)
	}()
}

// closeLimit bounds how long Close waits for lingering requests. Only an unresponsive server on the
// application's client reaches it, and the requests then end with their timeout.
const closeLimit = time.Second

// wait follows stop, and returns when the requests have ended.
func (l *lingering) wait() {
	select {
	case <-l.ended:
	case <-time.After(closeLimit):
	}
}
