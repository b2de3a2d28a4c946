package etcdstore

import (
	"context"
	"encoding/base64"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

func unsignedJWT(expiry time.Time) string {
	return "header." + base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"exp":%d}`, expiry.Unix())) + "."
}

func TestExpiryFollowsTheLoginsOfTheEtcdClient(t *testing.T) {
	for _, firstLife := range []time.Duration{0, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			sent, token := 0, unsignedJWT(time.Now().Add(firstLife))
			m := newLogins(func(context.Context) error { sent++; return nil }, func() int { return 1 }, func() string { return token })
			defer m.close()
			m.noteLogin(time.Now())
			token = unsignedJWT(time.Now().Add(3 * time.Minute))
			for want := range 2 {
				time.Sleep(2 * time.Minute)
				if err := m.refreshIfDue(t.Context()); err != nil || sent != want {
					t.Errorf("first token of %v: refreshIfDue = %v after %d logins, want %d", firstLife, err, sent, want)
				}
			}
		})
	}
}

func TestEarlyLoginIsSentOnceAndDelaysCloseOnlyBriefly(t *testing.T) {
	for _, takes := range []time.Duration{closeLimit / 2, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			token, results := unsignedJWT(time.Now().Add(time.Minute)), make(chan error, 2)
			m := newLogins(func(ctx context.Context) error {
				select {
				case <-time.After(takes):
				case <-ctx.Done():
				}
				results <- ctx.Err()
				return ctx.Err()
			}, nil, func() string { return token })
			for _, pause := range []time.Duration{0, 55 * time.Second, 2 * loginStall} {
				time.Sleep(pause)
				_ = m.refreshIfDue(t.Context())
			}
			start := time.Now()
			m.close()
			if err := <-results; (err == nil) != (takes < closeLimit) || len(results) > 0 || time.Since(start) > closeLimit {
				t.Errorf("login of %v = %v, with %d more; close took %v", takes, err, len(results), time.Since(start))
			}
		})
	}
}

func TestLoginIgnoresAnExpiryInThePast(t *testing.T) {
	issue := func(_ context.Context, _ string, _, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
		reply.(*etcdserverpb.AuthenticateResponse).Token = unsignedJWT(time.Unix(1000, 0))
		return nil
	}
	s, _ := serverlessStore(t, nil, grpc.WithChainUnaryInterceptor(issue))
	if s.logins.expiry.at.IsZero() {
		t.Error("the client's first token was not observed")
	}
	if err := s.logIn(t.Context()); err != nil || !s.logins.observeToken().at.IsZero() {
		t.Errorf("logIn = %v, and the next request would log in again", err)
	}
}

func TestLateLoginIsNotMistakenForAClockDifference(t *testing.T) {
	m := newLogins(nil, nil, func() string { return unsignedJWT(time.Unix(1060, 0)) })
	if m.noteLogin(time.Unix(1000, 0)); m.observeToken().at.IsZero() {
		t.Error("the token's expiry is ignored")
	}
}

func TestNewRenewalStreamReplacesAnAgingJWT(t *testing.T) {
	for life, want := range map[time.Duration]int{time.Hour: 0, 3 * time.Hour: 1} {
		s, methods := serverlessStore(t, nil, rejectStreams(new(int)))
		s.client().Lease = expiredLeases{s.client().Lease}
		tokenHolder(s.client()).UpdateAuthToken(unsignedJWT(time.Now().Add(time.Hour)))
		s.logins.observeToken().life = life
		_, err := s.renewOnce(t.Context(), 1)
		if s.logins.running.Wait(); err != nil || len(*methods) != want {
			t.Errorf("an hour left of %v: renewal = %v after the calls %v, want %d logins", life, err, *methods, want)
		}
	}
}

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
					m.noteLogin(time.Now())
					return nil
				})
				m.token = func() string { return unsignedJWT(time.Unix(validUntil.Load(), 0).Add(c.serverAhead)) }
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
