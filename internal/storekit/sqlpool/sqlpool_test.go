package sqlpool

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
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
		time.Sleep(time.Minute)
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
				if n := running.Load(); n > 2 {
					t.Errorf("%d queries are running, although the application's limit is 2", n)
				}
			})
		})
	}
}

// limitedServer rejects a login while limit connections are open. Zero means no limit.
type limitedServer struct {
	limit int32
	open  atomic.Int32
}

func (*limitedServer) Driver() driver.Driver { return nil }

func (s *limitedServer) Connect(context.Context) (driver.Conn, error) {
	time.Sleep(time.Millisecond)
	if n := s.open.Add(1); s.limit > 0 && n > s.limit {
		s.open.Add(-1)
		return nil, errors.New("too many connections")
	}
	return &countedConn{server: s}, nil
}

type countedConn struct {
	driver.Conn
	server *limitedServer
}

func (c *countedConn) Close() error { c.server.open.Add(-1); return nil }

// busyHandle has a limit of 10 and 40 workers, whose queries each take queryTime. stop returns the number of failed queries.
func busyHandle(t *testing.T, s *limitedServer, queryTime time.Duration) (db *sql.DB, stop func() int32) {
	db = sql.OpenDB(s)
	t.Cleanup(func() { _ = db.Close() })
	db.SetMaxOpenConns(10)
	db.SetMaxIdleConns(10)
	load, end := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	var failed atomic.Int32
	for range 40 {
		workers.Go(func() { // exits with load
			for load.Err() == nil {
				c, err := db.Conn(load)
				if err != nil && load.Err() == nil {
					failed.Add(1)
				}
				select {
				case <-time.After(queryTime):
				case <-load.Done():
				}
				if err == nil {
					_ = c.Close()
				}
			}
		})
	}
	time.Sleep(time.Second)
	return db, func() int32 { end(); workers.Wait(); time.Sleep(time.Second); return failed.Load() }
}

func tryCall(p *Pool) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second) // database/sql serves waiters in random order
	defer cancel()
	_, done, err := p.Conn(ctx)
	if err == nil {
		done()
	}
	return err
}

func TestLimitThatTheApplicationSetsUnderLoadStays(t *testing.T) {
	for _, want := range []int{0, 5, 10, 11, 10 + MaxExtra} {
		synctest.Test(t, func(t *testing.T) {
			db, stop := busyHandle(t, new(limitedServer), time.Hour)
			p := New(db, MaxExtra)
			var calls sync.WaitGroup
			for range MaxExtra {
				calls.Go(func() { _ = tryCall(p) }) // exits with its timeout
				synctest.Wait()
			}
			calls.Wait()
			db.SetMaxOpenConns(want)
			stop()
			if limit := db.Stats().MaxOpenConnections; limit != want {
				t.Errorf("the limit is %d after the load, want %d", limit, want)
			}
		})
	}
}

// Each store must recognize the other's connections, or both would keep theirs and block the application.
func TestStoresReturnTheirConnectionsWhenAQueryEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := sql.OpenDB(new(limitedServer))
		defer db.Close()
		db.SetMaxOpenConns(1)
		query, _ := db.Conn(t.Context())
		if err := errors.Join(tryCall(New(db, MaxExtra)), tryCall(New(db, MaxExtra))); err != nil {
			t.Error(err)
		}
		_ = query.Close()
		if err := tryCall(New(db, 0)); err != nil {
			t.Errorf("the next query: %v", err)
		}
	})
}

// The server accepts no more connections than the application's limit. Each query takes 50 ms.
func TestServerAtItsConnectionLimit(t *testing.T) {
	t.Run("without extra connections", func(t *testing.T) { testServerAtItsLimit(t, 0) })
	t.Run("with extra connections", func(t *testing.T) { testServerAtItsLimit(t, MaxExtra) })
}

func testServerAtItsLimit(t *testing.T, extra int) {
	synctest.Test(t, func(t *testing.T) {
		db, stop := busyHandle(t, &limitedServer{limit: 10}, 50*time.Millisecond)
		p, failedCalls := New(db, extra), 0
		for range 20 {
			time.Sleep(103 * time.Millisecond)
			if tryCall(p) != nil {
				failedCalls++
			}
		}
		if failedQueries := stop(); failedCalls > 0 || failedQueries > 0 {
			t.Errorf("%d of 20 calls of the store and %d queries of the application failed", failedCalls, failedQueries)
		}
	})
}
