//go:build linux

package mysqlstore_test

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mysqlstore"
)

// A stall, a new connection or the cleanup adds a request, so each count is the lowest of several.
// The counts are exact, because the package comment guarantees them.
func TestRoundTripsPerLock(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n := f.shared(t)
		for _, c := range []struct {
			name, parameters string
			want, release    int
		}{
			{"DSN", "", 1, 1},
			{"multiStatements", "multiStatements=true", 1, 1},
			{"unusual sessions", "multiStatements=true&" + unusualSession(n), 1, 1},
			{"without multiStatements", "multiStatements=false", 8, 5},
		} {
			t.Run(c.name, func(t *testing.T) {
				proxy, table := testserver.NewProxy(t, n.Addr), newName()
				s := setUp(t, open(t, at(proxy.Addr, table)))
				if c.parameters != "" {
					s = setUp(t, onPool(t, pool(t, proxy.Addr, c.parameters), table))
				}
				options := []quorum.Option{quorum.TTL(longTTL), quorum.MaxTTL(longTTL), quorum.CallLimit(time.Minute)}
				locks := acceptance.Locker(t, withSlowClocks(t, s.Driver()), options...)
				others := acceptance.Locker(t, withSlowClocks(t, open(t, at(n.Addr, table)).Driver()), options...)
				acceptance.Initialize(t, locks)
				fewest := map[string]int{}
				count := func(what string, call func() error) {
					before := proxy.Traffic().RoundTrips
					if err := call(); err != nil {
						t.Fatal(err)
					}
					if trips := proxy.Traffic().RoundTrips - before; fewest[what] == 0 || trips < fewest[what] {
						fewest[what] = trips
					}
				}
				want := map[string]int{
					"acquire another client's key": 2 * c.want,
					"release a new key":            c.release, "release a used key": c.release, "release another client's key": c.release,
				}
				settled := func() bool {
					for what, got := range fewest {
						// A renewal only reads if the stored expiry is still within the margin of its estimate.
						if want := cmp.Or(want[what], c.want); got > want || got < want && !strings.HasPrefix(what, "renew") {
							return false
						}
					}
					return len(fewest) > 0
				}
				for i := 0; i < 50 && !settled(); i++ {
					key := fmt.Sprint("key ", i)
					for _, kind := range []string{"a new key", "a used key", "another client's key"} {
						if kind == "another client's key" {
							acceptance.Cycle(t, others, key)
						}
						var lease *quorum.Lease
						count("acquire "+kind, func() (err error) { lease, err = locks.Acquire(t.Context(), key); return err })
						count("renew "+kind, func() error { return lease.Extend(t.Context(), longTTL) })
						count("release "+kind, func() error { return lease.Release(t.Context()) })
					}
				}
				if !settled() {
					t.Errorf("round trips: %v; want %d each, except %v", fewest, c.want, want)
				}
				if advice := strings.Join(s.Advice(), ""); strings.Contains(advice, "multiStatements=true") != (c.want > 1) {
					t.Errorf("Advice = %q with %d round trips", advice, c.want)
				}
			})
		}
	})
}

func TestSessionsOfTheApplication(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		db := pool(t, n.Addr, "multiStatements=true&"+unusualSession(n))
		db.SetMaxOpenConns(1)
		exec := func(statement string) {
			t.Helper()
			if _, err := db.ExecContext(t.Context(), statement); err != nil {
				t.Fatal(err)
			}
		}
		s := onPool(t, db, table)
		_, _, err := s.Driver().Get(t.Context(), "test.a")
		wantError(t, err, quorum.ErrNoSchema, "Store.Setup")
		d := setUp(t, s).Driver()

		t.Run("uncommitted rows are not read", func(t *testing.T) {
			tx, err := pool(t, n.Addr, "").BeginTx(t.Context(), nil)
			if err == nil {
				defer tx.Rollback()
				_, err = tx.Exec("INSERT INTO " + table + " VALUES ('test.a', '1', '1')")
			}
			if err != nil {
				t.Fatal(err)
			}
			if items, _, err := d.Get(t.Context(), "test.a"); err != nil || items[0].Version != "" {
				t.Errorf("Get = %v, %v; want no item", items, err)
			}
		})
		t.Run("the time zone does not affect the time", func(t *testing.T) {
			_, status, err := d.Get(t.Context(), "test.a")
			if err != nil || time.Since(status.Time).Abs() > 20*time.Minute {
				t.Errorf("Get = %v, %v at %v", status.Time, err, time.Now())
			}
		})
		t.Run("an open transaction is neither joined nor ended", func(t *testing.T) {
			exec("INSERT INTO " + table + " VALUES ('test.b', '1', '1')")
			_, err := d.Put(t.Context(), "test.c", []byte("1"), "")
			wantError(t, err, nil, "left a transaction open")
			acceptance.WantOutcome(t, err, quorum.OutcomeUndelivered)
			before := n.Value(t, "SELECT COUNT(*) FROM "+table)
			exec("COMMIT AND NO CHAIN")
			if after := n.Value(t, "SELECT COUNT(*) FROM "+table); before != "0" || after != "1" {
				t.Errorf("%s rows before the application's commit and %s after it, want 0 and 1", before, after)
			}
		})
		t.Run("the settings are unchanged", func(t *testing.T) {
			if _, err := d.Put(t.Context(), "test.d", []byte("1"), ""); err != nil {
				t.Fatal(err)
			}
			var settings string
			err := db.QueryRow("SELECT CONCAT_WS(' ', @@autocommit + 0, @@time_zone, @@lock_wait_timeout, @@innodb_lock_wait_timeout, " +
				"/*M! @@tx_isolation */ /*!80000 @@transaction_isolation */)").Scan(&settings)
			if want := "0 -09:30 77 88 READ-UNCOMMITTED"; err != nil || settings != want {
				t.Errorf("settings = %q, %v; want %q", settings, err, want)
			}
		})
	})
}

// A resent write would find its own version, and report a conflict although it was applied.
func TestWriteWithALostResponseIsNotResent(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n := f.shared(t)
		for _, fault := range []string{"disconnect", "cancel"} {
			proxy, table := testserver.NewProxy(t, n.Addr), newName()
			d := setUp(t, open(t, at(proxy.Addr, table))).Driver()
			proxy.Hold(false, true)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			failed := make(chan error, 1)
			go func() { // ends with ctx at the latest
				_, err := d.Put(ctx, "test.a", []byte("1"), "")
				failed <- err
			}()
			acceptance.Await(t, "the write to be applied", func() bool { return n.Value(t, "SELECT COUNT(*) FROM "+table) == "1" })
			if fault == "cancel" {
				cancel()
			} else {
				proxy.Cut()
				proxy.Resume()
			}
			acceptance.WantOutcome(t, <-failed, quorum.OutcomeUnknown)
		}
	})
}

// pinging is a connector whose connections ping the server before each query, as a proxy may.
type pinging struct{ driver.Connector }

func (p pinging) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := p.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return pingingConn{conn, conn.(driver.ExecerContext)}, nil
}

type pingingConn struct {
	driver.Conn
	driver.ExecerContext
}

func (c pingingConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if err := c.Conn.(driver.Pinger).Ping(ctx); err != nil {
		return nil, err
	}
	return c.Conn.(driver.QueryerContext).QueryContext(ctx, query, args)
}

// A ping resets ROW_COUNT, so an applied write would look like a conflict.
func TestOutcomeOfAWriteDoesNotDependOnTheNextRoundTrip(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		config := mysql.NewConfig()
		config.User, config.Net, config.Addr, config.DBName = "admin", "tcp", f.shared(t).Addr, "locks"
		connector, err := mysql.NewConnector(config)
		if err != nil {
			t.Fatal(err)
		}
		db := sql.OpenDB(pinging{connector})
		t.Cleanup(func() { _ = db.Close() })
		d := setUp(t, onPool(t, db, newName())).Driver()
		for _, applied := range []bool{true, false} {
			if version, err := d.Put(t.Context(), "test.a", []byte("1"), ""); err != nil || (version != "") != applied {
				t.Errorf("Put = %q, %v; applied: %v", version, err, applied)
			}
		}
	})
}

// When the first of three creations is rolled back, the other two deadlock on their shared locks.
func TestDeadlockIsAConflict(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		d := setUp(t, open(t, at(n.Addr, table))).Driver()
		tx, err := pool(t, n.Addr, "").BeginTx(t.Context(), nil)
		if err == nil {
			_, err = tx.Exec("INSERT INTO " + table + " VALUES ('test.a', '1', '1')")
		}
		if err != nil {
			t.Fatal(err)
		}
		versions := make(chan string, 2)
		for range 2 {
			go func() { // ends with the test's context at the latest
				version, err := d.Put(t.Context(), "test.a", []byte("2"), "")
				for strings.Contains(fmt.Sprint(err), "Lock wait timeout") { // the test was slow to roll back
					version, err = d.Put(t.Context(), "test.a", []byte("2"), "")
				}
				if err != nil {
					t.Error(err)
				}
				versions <- version
			}()
		}
		acceptance.Await(t, "both writes to wait", func() bool {
			return n.Value(t, "SELECT COUNT(*) FROM information_schema.processlist WHERE info LIKE 'INSERT IGNORE INTO `"+table+"`%'") == "2"
		})
		if err := tx.Rollback(); err != nil {
			t.Error(err)
		}
		if a, b := <-versions, <-versions; (a == "") == (b == "") {
			t.Errorf("versions %q and %q, want one write and one conflict", a, b)
		}
	})
}

func TestTimeoutDiscardsIdleConnections(t *testing.T) {
	n, table := mariaDB.shared(t), newName()
	proxy := testserver.NewProxy(t, n.Addr)
	s := setUp(t, open(t, at(proxy.Addr, table)))
	s.OpenIdleConnections(t, 4)
	proxy.DropExisting()
	get := func(limit time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		_, _, err := s.Driver().Get(ctx, "test.a")
		return err
	}
	acceptance.Await(t, "a request that times out on a connection", func() bool {
		return !strings.Contains(fmt.Sprint(get(100*time.Millisecond)), "connect:")
	})
	if err := get(time.Minute); err != nil {
		t.Errorf("the request after a timeout: %v", err)
	}
}

// The successor has never seen the holder, and its first request after the stored expiry succeeds.
func TestNewClientTakesOverAtTheExpiry(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		dsn := at(f.shared(t).Addr, newName())
		now := func(s *mysqlstore.Store) time.Time {
			_, status, err := s.Driver().Get(t.Context(), "test.a")
			if err != nil {
				t.Fatal(err)
			}
			return status.Time
		}
		holder, r := voting(t, open(t, dsn)), newRequest("k")
		r.TTL = 500 * time.Millisecond
		earliest := now(holder).Add(r.TTL)
		held := acceptance.MustAcquire(t, holder, r)
		latest := now(holder).Add(r.TTL + r.TTL/50 + time.Millisecond) // with the estimate's margin and the uncertainty
		acceptance.Await(t, "the takeover", func() bool {
			began, successor := now(holder), open(t, dsn)
			defer successor.Close()
			g, err := successor.Acquire(t.Context(), newRequest("k"))
			if err != nil && !began.Before(latest) {
				t.Fatalf("%v after the expiry: %v", began.Sub(latest), err)
			}
			if err == nil && (now(holder).Before(earliest) || g.Token <= held.Token) {
				t.Fatalf("token %d after %d, and the TTL ends at %v", g.Token, held.Token, earliest)
			}
			return err == nil
		})
	})
}

func TestExhaustedPool(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		db := pool(t, f.shared(t).Addr, "")
		db.SetMaxOpenConns(1)
		s, r := voting(t, setUp(t, onPool(t, db, newName()))), newRequest("k")
		acceptance.MustAcquire(t, s, r)
		taken, err := db.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer taken.Close()
		r.Limit = 20 * time.Second
		acceptance.MustExtend(t, s, r)
		acceptance.MustRelease(t, s, r)
	})
}
