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
	loginStall = 150 * time.Millisecond
	// sharedTries is how many shared logins a request waits for before it leaves the login to the etcd client.
	sharedTries = 3
	// tokenIdleLimit is how long etcd keeps an unused auth token by default.
	tokenIdleLimit = 5 * time.Minute
)

// logins lets concurrent requests share one password check. The etcd client would log in for every
// request whose auth token is rejected.
type logins struct {
	send  func(context.Context) error // gives the client a new auth token
	used  atomic.Int64                // when the token was last obtained or used, in Unix nanoseconds
	calls atomic.Int32                // of withSharedLogin, in progress

	unavailable atomic.Bool // send has turned out to have no effect

	mu      sync.Mutex
	next    *login // the login that will replace the current token; nil until it is needed
	closed  bool
	running sync.WaitGroup
}

// login is one replacement of the auth token. The first attempt that returns decides its result.
type login struct {
	attempts []context.CancelFunc
	due      time.Time     // when the next attempt may start
	done     chan struct{} // closed once err is set
	err      error
}

// withSharedLogin sends a unary request. If the server rejects the auth token, and therefore has not executed
// the request, it waits for a new token and sends the request again.
func withSharedLogin[Q, R any](ctx context.Context, m *logins, send func(context.Context, Q, ...grpc.CallOption) (R, error), req Q, options []grpc.CallOption) (R, error) {
	m.calls.Add(1)
	defer m.calls.Add(-1)
	for range sharedTries {
		t := &try{logins: m, next: m.upcoming()}
		reply, err := sendOnce(ctx, t, send, req, options)
		if !t.needsToken(err) {
			return reply, err
		}
		if err := m.await(ctx, t.next); err != nil {
			return reply, err
		}
	}
	return send(ctx, req, options...)
}

// try is one call of the etcd client, which may log in and send the request several times.
type try struct {
	logins     *logins
	next       *login // replaces the auth token with which the call starts
	cancel     context.CancelFunc
	rejections atomic.Int32 // of the auth token
	stale      atomic.Bool  // the last response was such a rejection
}

func sendOnce[Q, R any](ctx context.Context, t *try, send func(context.Context, Q, ...grpc.CallOption) (R, error), req Q, options []grpc.CallOption) (R, error) {
	ctx, t.cancel = context.WithCancel(ctx)
	defer t.cancel()
	reply, err := send(ctx, req, append([]grpc.CallOption{grpc.OnFinish(t.onResponse)}, options...)...)
	if clientLoggedIn := err == nil && t.rejections.Load() > 0; clientLoggedIn {
		t.logins.finish(t.next, nil)
	}
	return reply, err
}

// onResponse runs before the etcd client sees err, so it can keep the client's login from being sent.
// The client logs that as a failure, which is not worthwhile if there is no login to share.
func (t *try) onResponse(err error) {
	t.stale.Store(tokenRejected(err))
	if t.stale.Load() {
		t.rejections.Add(1)
		if t.logins.isShared(t.next) {
			t.cancel()
		}
	}
}

// needsToken reports whether a call that returned err should be repeated with a new auth token.
func (t *try) needsToken(err error) bool {
	if err == nil || errors.Is(err, rpctypes.ErrAuthFailed) {
		return false
	}
	return t.stale.Load() || errors.Is(err, errPreviousUser)
}

// isShared reports whether a request other than the caller may need l, or has started it.
func (m *logins) isShared(l *login) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.unavailable.Load() && (m.calls.Load() > 1 || len(l.attempts) > 0)
}

// tokenRejected reports whether the etcd client would log in and repeat a request after err.
func tokenRejected(err error) bool {
	err = rpctypes.Error(err)
	return errors.Is(err, rpctypes.ErrInvalidAuthToken) || errors.Is(err, rpctypes.ErrAuthOldRevision) || errors.Is(err, rpctypes.ErrUserEmpty)
}

// refreshIfIdle replaces a token that has probably expired, ahead of a request that cannot use [withSharedLogin].
func (m *logins) refreshIfIdle(ctx context.Context) error {
	l := m.upcoming()
	if time.Now().UnixNano()-m.used.Load() > int64(tokenIdleLimit) {
		return m.await(ctx, l)
	}
	m.noteUse()
	return nil
}

func (m *logins) noteUse() { m.used.Store(time.Now().UnixNano()) }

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

// await starts l if necessary and returns its result. After close, it returns nil without a login.
func (m *logins) await(ctx context.Context, l *login) error {
	for {
		due, open := m.attemptIfDue(ctx, l)
		if !open {
			return nil
		}
		select {
		case <-l.done:
			return l.err
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Until(due)):
		}
	}
}

// attemptIfDue starts an attempt if l needs one, and returns when the next is due.
func (m *logins) attemptIfDue(ctx context.Context, l *login) (due time.Time, open bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := time.Now(); !m.closed && l == m.next && !now.Before(l.due) {
		// The attempt outlasts its caller, because the server completes a password check in any case.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), defaultLimit)
		l.attempts = append(l.attempts, cancel)
		l.due = now.Add(time.Duration(len(l.attempts)) * loginStall)
		m.running.Go(func() { m.finish(l, m.send(ctx)) }) // ends with l, after defaultLimit, or on close
	}
	return l.due, !m.closed
}

// finish sets the result of l, unless it has one, and cancels its attempts.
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
	for _, cancel := range l.attempts {
		cancel()
	}
}

// close ends all attempts and waits for them.
func (m *logins) close() {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	m.finish(m.upcoming(), nil)
	m.running.Wait()
}
