//go:build linux

package mysqlstore_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kvstore"
	"github.com/quorumlock/quorum/stores/mysqlstore"
)

// behindProxy returns a store with an open connection through a proxy, and a function that alters its account.
func behindProxy(t *testing.T, n *node) (s *mysqlstore.Store, proxy *testserver.Proxy, alter func(clause string)) {
	table := newName()
	voting(t, open(t, at(n.Addr, table)))
	user, dsn := account(t, n, table, "")
	n.Exec(t, fmt.Sprintf(grant, table, user))
	proxy = testserver.NewProxy(t, n.Addr)
	s = setUp(t, open(t, strings.Replace(dsn, n.Addr, proxy.Addr, 1)))
	return s, proxy, func(clause string) { n.Exec(t, "ALTER USER "+user+" "+clause) }
}

// acquireInTurn acquires n keys on one connection. It returns a function that releases them concurrently.
func acquireInTurn(t *testing.T, s *mysqlstore.Store, n int, limit time.Duration) (release func()) {
	held := make([]quorum.Request, n)
	for i := range held {
		held[i] = newRequest(newName())
		held[i].Limit = limit
		if _, err := s.Acquire(t.Context(), held[i]); err != nil {
			t.Fatal(err)
		}
	}
	return func() {
		var releases sync.WaitGroup
		for _, r := range held {
			releases.Go(func() { // exits within the request's limit
				if err := s.Release(t.Context(), r); err != nil {
					t.Error(err)
				}
			})
		}
		releases.Wait()
	}
}

func TestReleasesShareTheOpenConnectionsIfNewOnesFail(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		for _, fault := range []string{"IDENTIFIED BY 'new'", "ACCOUNT LOCK", "draining proxy"} {
			t.Run(fault, func(t *testing.T) {
				n := f.shared(t)
				s, proxy, alter := behindProxy(t, n)
				release := acquireInTurn(t, s, 50, time.Minute)
				proxy.Delay(time.Millisecond) // so that the requests overlap
				if fault == "draining proxy" {
					proxy.Redirect("") // cannot be dialed
				} else {
					alter(fault)
				}
				release()

				proxy.Redirect(n.Addr)
				alter("IDENTIFIED BY 'hunter2' ACCOUNT UNLOCK")
				acceptance.Await(t, "the store to use all its turns again", func() bool {
					burst(t, s)
					return s.BusyTurns() == 0
				})
			})
		}
	})
}

func TestAcquisitionsShareTheOpenConnectionsIfNewOnesFail(t *testing.T) {
	s, proxy, alter := behindProxy(t, mariaDB.shared(t))
	alter("IDENTIFIED BY 'new'")
	proxy.Delay(time.Millisecond) // so that the requests overlap
	var acquisitions sync.WaitGroup
	for range 20 {
		acquisitions.Go(func() { // exits within the request's limit
			r := newRequest(newName())
			r.Limit = time.Minute
			if _, err := s.Acquire(t.Context(), r); err != nil {
				t.Error(err)
			}
		})
	}
	acquisitions.Wait()
}

func TestReleasesShareTheOpenConnectionsIfNewOnesHang(t *testing.T) {
	proxy := testserver.NewProxy(t, mariaDB.shared(t).Addr)
	t.Parallel()
	s := voting(t, setUp(t, open(t, at(proxy.Addr, newName()))))
	release := acquireInTurn(t, s, 4, 4*time.Second)
	proxy.Delay(5 * time.Millisecond) // so that the requests overlap
	proxy.DelayFirstResponse(6 * time.Second)
	release()

	proxy.DelayFirstResponse(0)
	acceptance.Await(t, "the store to use all its turns again", func() bool {
		burst(t, s)
		return s.BusyTurns() == 0
	})
}

// A store that shrank would still fail calls after new connections work again.
func TestRejectedLoginBesideAWorkingConnectionCostsNoTurn(t *testing.T) {
	s, proxy, alter := behindProxy(t, mariaDB.shared(t))
	pool := s.Driver().(kvstore.Pool)
	before := pool.Connections()
	alter("IDENTIFIED BY 'new'")
	proxy.Silence()
	put := func(key string) error {
		_, err := s.Driver().Put(t.Context(), key, []byte("1"), "")
		return err
	}
	first, second := make(chan error, 1), make(chan error, 1)
	go func() { first <- put("test.a") }() // exits after Resume
	acceptance.Await(t, "a request on the open connection", func() bool { return proxy.HeldRequests() > 0 })
	go func() { second <- put("test.b") }() // exits after Resume
	acceptance.Await(t, "a dial", func() bool { return proxy.OpenConnections() > 1 })
	proxy.Resume()

	if err := <-first; err != nil {
		t.Error(err)
	}
	if err := <-second; err != nil { // the open connection was freed too late
		wantError(t, err, fs.ErrPermission, "password")
	}
	if now := pool.Connections(); now != before {
		t.Errorf("the store allows %d connections, want %d", now, before)
	}
}

func TestRejectedLoginIsNotRepeatedWithoutAnOpenConnection(t *testing.T) {
	n := mariaDB.shared(t)
	_, dsn := account(t, n, newName(), "")
	proxy := testserver.NewProxy(t, n.Addr)
	s := open(t, strings.NewReplacer(n.Addr, proxy.Addr, "hunter2", "wrong").Replace(dsn))
	const calls = 8
	before := proxy.Traffic().Connections
	var requests sync.WaitGroup
	for range calls {
		requests.Go(func() { // exits after its login
			wantError(t, s.Release(t.Context(), newRequest(newName())), fs.ErrPermission, "password")
		})
	}
	requests.Wait()
	if logins := proxy.Traffic().Connections - before; logins > calls {
		t.Errorf("%d calls caused %d logins", calls, logins)
	}
}

// In a failover, open connections hang while new ones fail.
func TestRequestsDoNotQueueBehindAHungConnection(t *testing.T) {
	proxy := testserver.NewProxy(t, mariaDB.shared(t).Addr)
	s := setUp(t, open(t, at(proxy.Addr, newName())))
	proxy.Silence()
	proxy.Redirect("") // cannot be dialed
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	var hung sync.WaitGroup
	defer hung.Wait()
	defer cancel()
	hung.Go(func() { _, _ = s.Driver().Put(ctx, "test.a", []byte("1"), "") }) // exits with ctx
	acceptance.Await(t, "a hung request", func() bool { return proxy.HeldRequests() > 0 })

	wantError(t, s.Release(ctx, newRequest(newName())), nil, "connect: ")
	if busy := s.BusyTurns(); busy > 1 {
		t.Errorf("%d turns are in use, want only that of the hung request", busy)
	}
}

func TestReleasesThatOverloadTheOpenConnectionReportTheRejectedLogin(t *testing.T) {
	s, proxy, alter := behindProxy(t, mariaDB.shared(t))
	alter("IDENTIFIED BY 'new'")
	proxy.Delay(20 * time.Millisecond) // the open connection then serves at most 50 of the releases in time
	errs := make([]error, 300)
	var releases sync.WaitGroup
	for i := range errs {
		releases.Go(func() { // exits with ctx
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			errs[i] = s.Release(ctx, newRequest(newName()))
		})
	}
	releases.Wait()
	explained := func(err error) bool { return errors.Is(err, fs.ErrPermission) }
	if !slices.ContainsFunc(errs, explained) {
		t.Errorf("no error names the rejected login; the last release returned %v", errs[len(errs)-1])
	}
}
