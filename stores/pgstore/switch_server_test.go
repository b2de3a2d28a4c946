//go:build linux

package pgstore_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// switchUnit takes the place of a second, so that the default TTL and MaxTTL keep their ratio but the cases end sooner.
const switchUnit = 200 * time.Millisecond

// serverSwitch is a process whose dialer selects one of two servers.
type serverSwitch struct {
	t        *testing.T
	schema   string
	to       *testserver.PostgresNode
	locker   *quorum.Locker
	app      *pgxpool.Pool
	switched atomic.Bool
}

func newServerSwitch(t *testing.T, from, to *testserver.PostgresNode, configure func(*serverSwitch, *pgxpool.Config)) *serverSwitch {
	s := &serverSwitch{t: t, schema: newSchema(), to: to}
	config := pool(t, from.URL()+"&pool_max_conns=4").Config()
	config.ConnConfig.DialFunc = func(ctx context.Context, network, _ string) (net.Conn, error) {
		if s.switched.Load() {
			return new(net.Dialer).DialContext(ctx, network, to.Addr)
		}
		return new(net.Dialer).DialContext(ctx, network, from.Addr)
	}
	if configure != nil {
		configure(s, config)
	}
	var err error
	if s.app, err = pgxpool.NewWithConfig(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.app.Close)
	s.locker = s.lockerOn(s.app)
	if err := s.locker.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *serverSwitch) lockerOn(p *pgxpool.Pool) *quorum.Locker {
	l, err := quorum.New(store(s.t, p, pgstore.Schema(s.schema)), quorum.TTL(15*switchUnit), quorum.MaxTTL(60*switchUnit))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}

// contend starts a process that uses only the new server. The result waits for its lease, which follows the quarantine.
func (s *serverSwitch) contend() func() *quorum.Lease {
	l, acquired := s.lockerOn(pool(s.t, s.to.URL())), make(chan *quorum.Lease, 1)
	go func() {
		lease, _ := l.Acquire(s.t.Context(), "k", quorum.Wait(time.Minute))
		acquired <- lease
	}()
	return func() *quorum.Lease { return <-acquired }
}

// fillPool takes all connections of the application's pool.
func (s *serverSwitch) fillPool() (release func()) {
	var taken []*pgxpool.Conn
	for range s.app.Stat().MaxConns() {
		c, err := s.app.Acquire(s.t.Context())
		if err != nil {
			s.t.Fatal(err)
		}
		taken = append(taken, c)
	}
	return func() {
		for _, c := range taken {
			c.Release()
		}
	}
}

// wantOneHolder fails if both leases are valid. first is nil if the old process was rejected.
func (s *serverSwitch) wantOneHolder(first, second *quorum.Lease) {
	s.t.Helper()
	if second == nil {
		s.t.Fatal("the new process has not acquired the lock")
	}
	var overlap time.Duration
	for began := time.Now(); first != nil && first.Err() == nil && second.Err() == nil && overlap < 20*switchUnit; {
		time.Sleep(10 * time.Millisecond)
		overlap = time.Since(began)
	}
	if overlap > 0 {
		s.t.Errorf("two exclusive leases were valid for %v; the first then had the error %v", overlap, first.Err())
	}
}

func TestSwitchOfServersLeavesOneHolder(t *testing.T) {
	from, to := testserver.Postgres(t), testserver.Postgres(t)

	for name, configure := range map[string]func(*serverSwitch, *pgxpool.Config){
		"holder": nil,
		"holder cannot reach the new server": func(s *serverSwitch, config *pgxpool.Config) {
			dial := config.ConnConfig.DialFunc
			config.ConnConfig.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
				if s.switched.Load() {
					return nil, errors.New("no route to the new server")
				}
				return dial(ctx, network, addr)
			}
		},
		"AfterConnect rejects the old server": func(s *serverSwitch, config *pgxpool.Config) {
			config.ConnConfig.DialFunc = new(net.Dialer).DialContext
			config.AfterConnect = func(context.Context, *pgx.Conn) error {
				if s.switched.Load() {
					return errors.New("this server is retired")
				}
				return nil
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newServerSwitch(t, from, to, configure)
			first, err := s.locker.Acquire(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(37 * switchUnit) // past the first address check
			s.switched.Store(true)
			s.app.Reset()
			s.wantOneHolder(first, s.contend()())
		})
	}

	// No lock is held and no pool leads to the old server, so the operator initializes the new one.
	t.Run("new server is initialized", func(t *testing.T) {
		t.Parallel()
		s := newServerSwitch(t, from, to, nil)
		s.switched.Store(true)
		s.app.Reset()
		started := s.lockerOn(pool(t, to.URL()))
		if err := started.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		second, _ := started.Acquire(t.Context(), "k")
		first, _ := s.locker.TryAcquire(t.Context(), "k")
		s.wantOneHolder(first, second)
	})

	// The dialer stands for a DNS name, so the application does not reset its pool. That pool is full for one second,
	// during the address check.
	t.Run("name moves while the pool is full", func(t *testing.T) {
		t.Parallel()
		s := newServerSwitch(t, from, to, nil)
		s.fillPool()()
		s.switched.Store(true)
		second := s.contend()
		moved := time.Now()

		time.Sleep(32 * switchUnit)
		time.AfterFunc(time.Second, s.fillPool())
		if lease, err := s.locker.TryAcquire(t.Context(), "other"); err == nil {
			_ = lease.Release(t.Context())
		}
		time.Sleep(time.Until(moved.Add(59 * switchUnit)))
		first, _ := s.locker.TryAcquire(t.Context(), "k")
		s.wantOneHolder(first, second())
	})

	// The store has followed the name. The new server then reaches its connection limit, so the store uses the application's pool.
	t.Run("name moves before the connection limit is reached", func(t *testing.T) {
		t.Parallel()
		var atLimit atomic.Bool
		s := newServerSwitch(t, from, to, func(_ *serverSwitch, config *pgxpool.Config) {
			config.ConnConfig.ValidateConnect = func(context.Context, *pgconn.PgConn) error {
				if atLimit.Load() {
					return &pgconn.PgError{Severity: "FATAL", Code: "53300", Message: "sorry, too many clients already"}
				}
				return nil
			}
		})
		s.fillPool()()
		s.switched.Store(true)
		second := s.contend()

		time.Sleep(32 * switchUnit)
		if lease, err := s.locker.TryAcquire(t.Context(), "other"); err == nil {
			_ = lease.Release(t.Context())
		}
		time.Sleep(70 * switchUnit)
		atLimit.Store(true)
		first, _ := s.locker.TryAcquire(t.Context(), "k")
		s.wantOneHolder(first, second())
	})
}
