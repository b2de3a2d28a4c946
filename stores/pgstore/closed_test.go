//go:build linux

package pgstore_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// The server stays healthy, and the connections are closed too soon after their last use for pgx to ping them.
func TestClosedConnectionCostsNoCall(t *testing.T) {
	t.Parallel()
	node := testserver.Postgres(t, testserver.PostgresTLS())
	admin := pool(t, strings.Replace(urlOf(node.Addr), "disable", "require", 1))
	for kind, open := range map[string]func(t *testing.T, url, schema string, n int) (*pgstore.Store, error){
		"pgx pool": handles["pgx pool"],
		"sql.DB":   handles["sql.DB"],
		"DSN": func(t *testing.T, url, schema string, _ int) (*pgstore.Store, error) {
			return acceptance.MustOpen(t, pgstore.Opener(), url+"&schema="+schema).(*pgstore.Store), nil
		},
	} {
		t.Run(kind+"/terminated by the server, with TLS", func(t *testing.T) {
			schema := newSchema()
			s, err := open(t, admin.Config().ConnString()+"&application_name="+schema, schema, 3)
			if err != nil {
				t.Fatal(err)
			}
			callEachPath(t, s, func() {
				const terminate = `select array_agg(pid) filter (where pg_terminate_backend(pid))
					from pg_stat_activity where application_name = $1`
				for _, pid := range one[[]int32](t, admin, terminate, schema) {
					await(t, "the session to end", func() bool { return syscall.Kill(int(pid), 0) != nil })
				}
			})
		})
		t.Run(kind+"/closed by a proxy", func(t *testing.T) {
			p := testserver.NewProxy(t, shared(t).Addr)
			s, err := open(t, urlOf(p.Addr), newSchema(), 3)
			if err != nil {
				t.Fatal(err)
			}
			callEachPath(t, s, p.Cut)
		})
	}
}

// callEachPath sends each kind of request, and calls closeConnections before each.
func callEachPath(t *testing.T, s *pgstore.Store, closeConnections func()) {
	ctx, r := t.Context(), newRequest("k", owner())
	closeConnections()
	if err := s.Setup(ctx); err != nil {
		t.Fatal(err)
	}
	declareNew(t, s)
	for _, call := range []struct {
		name string
		send func() error
	}{
		{"Acquire", func() error { _, err := s.Acquire(ctx, r); return err }},
		{"Extend", func() error { _, err := s.Extend(ctx, r); return err }},
		{"SwapValue", func() error { swap(t, s, r, "", ""); return nil }},
		{"Release", func() error { return s.Release(ctx, r) }},
		{"a batch", func() error {
			calls := []pgstore.TestCall{
				{Verb: quorum.VerbAcquire, Request: newRequest("a", owner())},
				{Verb: quorum.VerbAcquire, Request: newRequest("b", owner())},
			}
			s.SendBatch(ctx, calls)
			return errors.Join(calls[0].Err, calls[1].Err)
		}},
		{"ReadStep", func() error { _, err := s.ReadStep(ctx, r); return err }},
		{"Inspect", func() error { _, err := s.Inspect(ctx, r); return err }},
		{"List", func() error { _, err := s.List(ctx, r, ""); return err }},
		{"Setup", func() error { return s.Setup(ctx) }},
	} {
		closeConnections()
		if err := call.send(); err != nil {
			t.Errorf("%s failed although the server is healthy: %v", call.name, err)
		}
	}
}

// faults controls the connections of a store. They hide their sockets, as those of a custom dialer may.
type faults struct {
	failWrites, failReads atomic.Int32 // how many more statements fail in that way
	statements            atomic.Int32 // how many the store has tried to send
}

type faultyConn struct {
	net.Conn
	*faults
	losesResponse atomic.Bool
}

func (c *faultyConn) Write(b []byte) (int, error) {
	const parse = 'P' // starts a statement, but not a login or a ping
	if b[0] == parse {
		c.statements.Add(1)
		if c.failWrites.Add(-1) >= 0 {
			return 0, syscall.EPIPE
		}
		c.losesResponse.Store(c.failReads.Add(-1) >= 0)
	}
	return c.Conn.Write(b)
}

func (c *faultyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.losesResponse.Load() {
		return 0, syscall.ECONNRESET
	}
	return n, err
}

func (f *faults) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &faultyConn{Conn: c, faults: f}, nil
}

func TestOnlyAnUnsentStatementIsRepeated(t *testing.T) {
	t.Parallel()
	for kind, open := range map[string]func(t *testing.T, config *pgxpool.Config, schema string) (*pgstore.Store, error){
		"pgx pool": func(t *testing.T, config *pgxpool.Config, schema string) (*pgstore.Store, error) {
			p, err := pgxpool.NewWithConfig(t.Context(), config)
			if err != nil {
				return nil, err
			}
			t.Cleanup(p.Close)
			return pgstore.New("a", p, pgstore.Schema(schema))
		},
		"sql.DB": func(t *testing.T, config *pgxpool.Config, schema string) (*pgstore.Store, error) {
			db := stdlib.OpenDB(*config.ConnConfig)
			t.Cleanup(func() { _ = db.Close() })
			return pgstore.NewDB("a", db, pgstore.Schema(schema))
		},
	} {
		for name, test := range map[string]struct {
			failWrites, failReads, statements int32
			want                              quorum.Outcome
		}{
			"a write fails":      {failWrites: 1, statements: 2, want: quorum.OutcomeGranted},
			"all writes fail":    {failWrites: 1000, statements: 1 + pgstore.MaxClosed, want: quorum.OutcomeUndelivered},
			"a response is lost": {failReads: 1, statements: 1, want: quorum.OutcomeUnknown},
		} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				_, schema, admin := fresh(t)
				config, f := admin.Config(), new(faults)
				config.ConnConfig.DialFunc = f.dial
				s, err := open(t, config, schema)
				if err != nil {
					t.Fatal(err)
				}
				r := newRequest("k", owner())
				mustAcquire(t, s, r)
				f.statements.Store(0)
				f.failWrites.Store(test.failWrites)
				f.failReads.Store(test.failReads)
				_, err = s.Extend(t.Context(), r)
				wantOutcome(t, err, test.want)
				if n := f.statements.Load(); n != test.statements {
					t.Errorf("the store tried to send %d statements, want %d", n, test.statements)
				}
			})
		}
	}
}

// A notification is pending input, as is the error of a terminated session.
func TestConnectionWithANotificationStaysOpen(t *testing.T) {
	t.Parallel()
	_, schema, admin := fresh(t)
	p := pool(t, shared(t).URL()+"&pool_max_conns=1")
	s := store(t, p, pgstore.Schema(schema))
	run(t, p, "listen "+schema)
	pid := one[int32](t, p, "select pg_backend_pid()")
	c, err := p.Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Release()
	run(t, admin, "notify "+schema)
	await(t, "the notification", func() bool { return pgstore.HasInput(c.Conn().PgConn().Conn()) })
	c.Release()
	mustAcquire(t, s, newRequest("k", owner()))
	if one[int32](t, p, "select pg_backend_pid()") != pid {
		t.Error("the store closed a working connection")
	}
}
