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
// the relay, so each rejection would cost a warning and a login.

// tokenIdleLimit is how long etcd keeps an unused auth token by default.
const tokenIdleLimit = 5 * time.Minute

// tokenExpiry is the end of a JWT, which expires even while it is in use.
type tokenExpiry struct {
	at        time.Time
	replaceAt time.Time // leaves time for a login, and for a server clock that is ahead
	replacing atomic.Bool
}

// expiryOf returns nil unless token is a JWT with an expiry. Only the server verifies the token.
func expiryOf(token string) *tokenExpiry {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return nil
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return nil
	}
	var claims struct{ Exp int64 }
	if err := json.Unmarshal(payload, &claims); err != nil || claims.Exp == 0 {
		return nil
	}
	at := time.Unix(claims.Exp, 0)
	return &tokenExpiry{at: at, replaceAt: at.Add(-time.Until(at) / 10)}
}

// noteNewToken records the expiry of a token that was just issued. If the token seems to have almost expired,
// the clocks differ, and acting on the expiry would cause constant logins.
func (m *logins) noteNewToken(token string) {
	expiry := expiryOf(token)
	if expiry != nil && time.Until(expiry.at) < time.Second {
		expiry = nil
	}
	m.expiry.Store(expiry)
}

// refreshIfDue runs ahead of a request that cannot use the relay. It replaces a token that has probably
// expired, and starts to replace one that soon will.
func (m *logins) refreshIfDue(ctx context.Context) error {
	l := m.upcoming()
	now, expiry := time.Now(), m.expiry.Load()
	expired := now.UnixNano()-m.used.Load() > int64(tokenIdleLimit)
	if expiry != nil {
		expired = !now.Before(expiry.at)
	}
	if expired {
		return m.await(ctx, l)
	}
	m.noteUse()
	if expiry != nil && now.After(expiry.replaceAt) {
		if first := !expiry.replacing.Swap(true); first {
			m.attemptIfDue(ctx, l)
		}
	}
	return nil
}

func (m *logins) noteUse() { m.used.Store(time.Now().UnixNano()) }
