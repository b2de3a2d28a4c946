package etcdstore

import (
	"context"
	"encoding/base64"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestJWTIsReplacedBeforeItIsRejected(t *testing.T) {
	const life, lives = time.Minute, 10
	for name, c := range map[string]struct {
		serverAhead, pause time.Duration
		predictable        bool
	}{
		"steady calls":      {0, time.Second, true},
		"rare calls":        {0, 2 * life, true},
		"server is ahead":   {3 * time.Second, time.Second, true},
		"server is behind":  {-3 * time.Second, time.Second, true},
		"clocks are broken": {-time.Hour, time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var m *logins
				var sent, validUntil atomic.Int64
				m = clusterLogins(func(context.Context) error {
					sent.Add(1)
					time.Sleep(50 * time.Millisecond)
					validUntil.Store(time.Now().Add(life).Unix())
					claims := fmt.Appendf(nil, `{"exp":%d}`, time.Now().Add(life+c.serverAhead).Unix())
					m.noteNewToken("header." + base64.RawURLEncoding.EncodeToString(claims) + ".signature")
					return nil
				})
				defer m.close()
				_ = m.send(t.Context())
				for end := time.Now().Add(lives * life); time.Now().Before(end); time.Sleep(c.pause) {
					err := m.refreshIfDue(t.Context())
					if expired := time.Now().Unix() >= validUntil.Load(); err != nil || (expired && c.predictable) {
						t.Fatalf("refreshIfDue = %v, and the token has expired: %v", err, expired)
					}
				}
				if n := sent.Load(); n > lives+3 {
					t.Errorf("%d logins during %d lifetimes of a token", n, lives)
				}
			})
		})
	}
}
