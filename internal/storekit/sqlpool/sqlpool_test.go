package sqlpool

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// server counts its logins, which take 100 ms.
type server struct{ logins atomic.Int32 }

func (*server) Driver() driver.Driver { return nil }

func (s *server) Connect(context.Context) (driver.Conn, error) {
	s.logins.Add(1)
	time.Sleep(100 * time.Millisecond)
	return new(conn), nil
}

type conn struct {
	driver.Conn
	dropped bool
}

func (*conn) Close() error { return nil }

func (c *conn) ResetSession(context.Context) error {
	if c.dropped {
		return driver.ErrBadConn
	}
	return nil
}

// underLoad calls test while twenty queries of the application compete for two connections and never finish.
// It then checks that the handle is as before.
func underLoad(t *testing.T, test func(s *server, p *Pool, running *atomic.Int32)) {
	synctest.Test(t, func(t *testing.T) {
		s := new(server)
		db := sql.OpenDB(s)
		defer db.Close()
		db.SetMaxOpenConns(2)
		var queries sync.WaitGroup
		var running atomic.Int32
		load, end := context.WithCancel(t.Context())
		for range 20 {
			queries.Go(func() { // exits with load
				if c, err := db.Conn(load); err == nil {
					running.Add(1)
					<-load.Done()
					_ = c.Close()
				}
			})
		}
		time.Sleep(time.Second)
		test(s, New(db, MaxExtra), &running)
		end()
		queries.Wait()
		time.Sleep(time.Second)
		if stats := db.Stats(); stats.MaxOpenConnections != 2 || stats.InUse != 0 || stats.OpenConnections > 2 {
			t.Errorf("after the load: %+v, want the limit of 2 and no connection in use", stats)
		}
	})
}

// call passes the driver's connection to f.
func call(t *testing.T, p *Pool, f func(*conn) error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	c, done, err := p.Conn(ctx)
	if err != nil {
		t.Error(err)
		return
	}
	defer done()
	_ = c.Raw(func(raw any) error { return f(raw.(*conn)) })
}

func TestCallsShareAFewExtraConnections(t *testing.T) {
	underLoad(t, func(s *server, p *Pool, running *atomic.Int32) {
		var calls sync.WaitGroup
		for range 100 {
			calls.Go(func() { call(t, p, func(*conn) error { time.Sleep(5 * time.Millisecond); return nil }) }) // exits with its timeout
			time.Sleep(time.Millisecond)
		}
		calls.Wait()
		time.Sleep(time.Hour)
		call(t, p, func(*conn) error { return nil })
		if logins, running := s.logins.Load(), running.Load(); logins != 2+MaxExtra || running != 2 {
			t.Errorf("%d logins and %d running queries, want %d and 2", logins, running, 2+MaxExtra)
		}
	})
}

func TestBrokenExtraConnectionIsReplaced(t *testing.T) {
	for name, fault := range map[string]func(*conn) error{
		"during a call": func(*conn) error { return driver.ErrBadConn },
		"while idle":    func(c *conn) error { c.dropped = true; return nil },
	} {
		t.Run(name, func(t *testing.T) {
			underLoad(t, func(_ *server, p *Pool, running *atomic.Int32) {
				for range 20 {
					call(t, p, func(c *conn) error {
						if c.dropped {
							t.Error("a dropped connection was reused")
						}
						return fault(c)
					})
					time.Sleep(time.Second)
				}
				if n := running.Load(); n > 2+1 { // a query may take the place of the first broken connection
					t.Errorf("%d queries are running, although the application's limit is 2", n)
				}
			})
		})
	}
}
