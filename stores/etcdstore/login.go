package etcdstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

const (
	// loginStall is how long a login attempt may take before a waiting request starts another, which may
	// reach another member. It is multiplied by the number of attempts, to spare a server that is slow.
	// A lone request to a single endpoint starts no other.
	loginStall = 150 * time.Millisecond
	// sharedTries is how many shared logins a request waits for before it reports the rejection to the etcd client.
	sharedTries = 3
)

// logins lets concurrent requests share one password check. The etcd client would log in for every
// request whose auth token is rejected.
type logins struct {
	send      func(context.Context) error // gives the client a new auth token
	endpoints func() int
	token     func() string // returns the client's auth token
	used      atomic.Int64  // when the token was last obtained or used, in Unix nanoseconds

	mu      sync.Mutex
	next    *login // the login that will replace the current token; nil until it is needed
	expiry  *tokenExpiry
	closing bool            // awaitEarlyLogin has been called
	open    context.Context // canceled by close
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newLogins(send func(context.Context) error, endpoints func() int, token func() string) *logins {
	m := &logins{send: send, endpoints: endpoints, token: token, expiry: new(tokenExpiry)}
	m.open, m.cancel = context.WithCancel(context.Background())
	m.noteUse()
	return m
}

// login is one replacement of the auth token. The first attempt that returns decides its result.
type login struct {
	attempts int
	requests atomic.Int32  // how many requests have waited for it
	due      time.Time     // when the next attempt may start
	done     chan struct{} // closed once err is set
	err      error
}

// intercept sends a unary request. If the server rejects the auth token, and therefore has not executed
// the request, it waits for a new token and sends the request again.
func (m *logins) intercept(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
	for range sharedTries {
		l := m.upcoming()
		if err := next(ctx, method, req, reply, c, options...); !tokenRejected(err) {
			return err
		}
		if err := m.await(ctx, l); err != nil {
			return err
		}
	}
	return next(ctx, method, req, reply, c, options...)
}

// tokenRejected reports whether a request that failed with err should be repeated with a new auth token.
func tokenRejected(err error) bool {
	err = rpctypes.Error(err)
	return errors.Is(err, rpctypes.ErrInvalidAuthToken) || errors.Is(err, rpctypes.ErrAuthOldRevision) ||
		errors.Is(err, rpctypes.ErrUserEmpty) || errors.Is(err, errPreviousUser)
}

// upcoming returns the login that will replace the current token. A request calls it before it is sent,
// so that a late rejection does not cause a second login.
func (m *logins) upcoming() *login {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.next == nil {
		m.next = &login{done: make(chan struct{})}
	}
	return m.next
}

// await starts l if necessary and returns its result. After close, each caller logs in separately.
func (m *logins) await(ctx context.Context, l *login) error {
	l.requests.Add(1)
	for {
		due, open := m.attemptIfDue(ctx, l)
		if !open {
			return m.send(ctx)
		}
		var stalled <-chan time.Time
		if worthRepeating := l.requests.Load() > 1 || m.endpoints() > 1; worthRepeating {
			stalled = time.After(time.Until(due))
		}
		select {
		case <-l.done:
			return l.err
		case <-ctx.Done():
			return ctx.Err()
		case <-stalled:
		}
	}
}

// attemptIfDue starts an attempt if l needs one, and returns when the next is due.
func (m *logins) attemptIfDue(ctx context.Context, l *login) (due time.Time, open bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	open = m.open.Err() == nil
	if now := time.Now(); open && l == m.next && !now.Before(l.due) {
		l.attempts++
		l.due = now.Add(time.Duration(l.attempts) * loginStall)
		m.running.Go(func() { m.attempt(ctx, l) }) // ends with the response, after defaultLimit, or on close
	}
	return l.due, open
}

// attempt outlasts its caller and the other attempts of l. The server completes a password check in any
// case, and the etcd client would log a cancellation.
func (m *logins) attempt(ctx context.Context, l *login) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), defaultLimit)
	defer cancel()
	stop := context.AfterFunc(m.open, cancel) // ends without blocking
	defer stop()
	if err := m.send(ctx); m.open.Err() == nil {
		m.finish(l, err)
	}
}

// finish sets the result of l, unless it has one.
func (m *logins) finish(l *login, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l != m.next {
		return
	}
	if err == nil {
		m.noteUse()
	}
	m.next, l.err = nil, err
	close(l.done)
}

// close ends all attempts and waits for them.
func (m *logins) close() {
	m.awaitEarlyLogin(context.Background())
	m.mu.Lock()
	m.cancel()
	m.mu.Unlock()
	m.finish(m.upcoming(), nil)
	m.running.Wait()
}
