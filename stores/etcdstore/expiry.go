package etcdstore

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"strings"
	"sync/atomic"
	"time"
)

// This file predicts when the auth token expires. A request through the application's wrapper cannot use
// the relay, so each rejection would cost a warning and a login. The same applies to the application's
// own requests, for which renewals keep a JWT valid.

// tokenIdleLimit is how long etcd keeps an unused auth token by default.
const tokenIdleLimit = 5 * time.Minute

// The fractions of a JWT's lifetime that remain when it is replaced.
const (
	requestReserve = 0.1 // for a login, and for a server clock that is ahead
	renewalReserve = 0.5 // until the next renewal
)

// tokenExpiry has the expiry time of a JWT, which expires even while it is in use.
type tokenExpiry struct {
	token     string
	at        time.Time     // zero if the token is not a JWT, or if doubted is set
	life      time.Duration // the estimated lifetime
	doubted   bool
	replacing atomic.Bool
}

// expiryOf returns the zero time unless token is a JWT with an expiry. Only the server verifies the token.
func expiryOf(token string) time.Time {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return time.Time{}
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return time.Time{}
	}
	var claims struct{ Exp int64 }
	if err := json.Unmarshal(payload, &claims); err != nil || claims.Exp == 0 {
		return time.Time{}
	}
	return time.Unix(claims.Exp, 0)
}

// observeToken records and returns the expiry of the client's token, which the etcd client can replace at any time.
func (m *logins) observeToken() *tokenExpiry {
	m.mu.Lock()
	defer m.mu.Unlock()
	if token := m.token(); token != m.expiry.token {
		next := newTokenExpiry(token, time.Now(), m.expiry.doubted)
		next.life = max(next.life, m.expiry.life) // the token may have been issued long ago
		m.expiry = next
	}
	return m.expiry
}

// noteLogin records the token of a login that began at start. If the token seems to have expired by then, the
// clocks differ, and acting on it would cause constant logins. Expiry times are doubted until one is plausible.
func (m *logins) noteLogin(start time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.expiry = newTokenExpiry(m.token(), start, true)
}

func newTokenExpiry(token string, since time.Time, doubtExpired bool) *tokenExpiry {
	at := expiryOf(token)
	life := at.Sub(since)
	if doubtExpired && life < time.Second {
		return &tokenExpiry{token: token, doubted: true}
	}
	return &tokenExpiry{token: token, at: at, life: life}
}

// refreshIfDue runs ahead of a request that cannot use the relay. It replaces a token that has probably
// expired, and starts to replace one that soon will.
func (m *logins) refreshIfDue(ctx context.Context) error {
	l := m.upcoming()
	expiry := m.observeToken()
	expired := time.Now().UnixNano()-m.used.Load() > int64(tokenIdleLimit)
	if !expiry.at.IsZero() {
		expired = time.Until(expiry.at) <= 0
	}
	if expired {
		return m.await(ctx, l)
	}
	m.noteUse()
	m.refreshEarly(ctx, l, expiry, requestReserve)
	return nil
}

// refreshEarly starts l in the background, once for each JWT, if less than reserve of its lifetime remains.
func (m *logins) refreshEarly(ctx context.Context, l *login, e *tokenExpiry, reserve float64) {
	left := time.Until(e.at)
	if left <= 0 || left.Seconds() > reserve*e.life.Seconds() {
		return
	}
	if first := !e.replacing.Swap(true); first {
		m.attemptIfDue(ctx, l)
	}
}

// awaitEarlyLogin gives a login of refreshEarly up to closeLimit to finish, because the etcd client would log
// its cancellation. Only the first call waits, so that Close does not outlast the context of StopCleanup.
func (m *logins) awaitEarlyLogin(ctx context.Context) {
	m.mu.Lock()
	l := m.next
	running := l != nil && l.attempts > 0 && m.expiry.replacing.Load()
	first := !m.closing
	m.closing = true
	m.mu.Unlock()
	if !running || !first {
		return
	}
	select {
	case <-l.done:
	case <-ctx.Done():
	case <-time.After(closeLimit):
	}
}

func (m *logins) noteUse() { m.used.Store(time.Now().UnixNano()) }
