//go:build linux

package mysqlstore_test

import (
	"context"
	"database/sql"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mysqlstore"
)

var blockFor = flag.Duration("block", 3*time.Second, "how long TestBlockedTableDoesNotUseUpConnections blocks the table, at least")

func TestBlockedTableDoesNotUseUpConnections(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		for name, block := range map[string]string{
			"uncommitted DELETE": "BEGIN; DELETE FROM TABLE_NAME",
			"FOR UPDATE":         "BEGIN; SELECT COUNT(*) FROM TABLE_NAME FOR UPDATE",
			"dump":               "LOCK TABLES TABLE_NAME READ",
			"write lock":         "LOCK TABLES TABLE_NAME WRITE",
			"global read lock":   "FLUSH TABLES WITH READ LOCK",
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				n := f.shared(t)
				if name == "global read lock" {
					n = f.start(t)
				}
				testBlockedTable(t, n, block)
			})
		}
	})
}

// testBlockedTable runs a client from a DSN and one on an unlimited pool. Each has its own account.
func testBlockedTable(t *testing.T, n *node, block string) {
	type client struct {
		store    *mysqlstore.Store
		user     string
		peak     int
		timedOut atomic.Bool // a timeout has named the cause
	}
	table := newName()
	voting(t, open(t, at(n.Addr, table)))
	clients := map[string]*client{"DSN": {}, "pool": {}}
	for name, c := range clients {
		var dsn string
		c.user, dsn = account(t, n, table, "")
		n.Exec(t, fmt.Sprintf(grant, table, c.user))
		if c.store = open(t, dsn); name == "pool" {
			db, err := sql.Open("mysql", c.user+":hunter2@tcp("+n.Addr+")/locks?multiStatements=true")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = db.Close() })
			c.store = onPool(t, db, table)
		}
		setUp(t, c.store)
	}
	blocker := pool(t, n.Addr, "multiStatements=true")
	if _, err := blocker.Exec(strings.Replace(block, "TABLE_NAME", table, 1)); err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for name, c := range clients {
		for i := range 11 {
			workers.Go(func() { // exits when stop is called
				for ctx.Err() == nil {
					call, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
					_, err := c.store.Acquire(call, newRequest(fmt.Sprint(name, i)))
					if text := fmt.Sprint(err); strings.Contains(text, "table lock") && strings.Contains(text, "--single-transaction") {
						c.timedOut.Store(true)
					}
					<-call.Done()
					cancel()
				}
			})
		}
	}
	for end := time.Now().Add(*blockFor); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		for _, c := range clients {
			count, _ := strconv.Atoi(n.Value(t, "SELECT COUNT(*) FROM information_schema.processlist WHERE user = '"+c.user+"'"))
			c.peak = max(c.peak, count)
		}
	}
	for name, c := range clients {
		if t.Logf("%s: at most %d connections", name, c.peak); c.peak == 0 || c.peak > 32 {
			t.Fatalf("%s: %d connections, want 1 to 32", name, c.peak)
		}
		acceptance.Await(t, "a timeout that names the table lock", c.timedOut.Load)
	}
	stop()
	for _, c := range clients {
		_, err := c.store.Driver().Put(t.Context(), "test.a", []byte("1"), "")
		wantError(t, err, nil, "--single-transaction")
		acceptance.WantOutcome(t, err, quorum.OutcomeUndelivered)
	}
	_ = blocker.Close()
	for name, c := range clients {
		if _, err := decided(t, c.store, newRequest(name)); err != nil {
			t.Errorf("%s, after the block: %v", name, err)
		}
	}
}

func TestTimeoutsDoNotOpenConnections(t *testing.T) {
	n := mariaDB.shared(t)
	t.Parallel()
	proxy := testserver.NewProxy(t, n.Addr)
	d := setUp(t, open(t, at(proxy.Addr, newName()))).Driver()
	proxy.Delay(10 * time.Millisecond)
	var requests sync.WaitGroup
	var failed atomic.Int32
	for i := range 500 {
		requests.Go(func() { // exits after its timeout at the latest
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*time.Millisecond)
			defer cancel()
			if _, err := d.Put(ctx, fmt.Sprint("test.", i), []byte("1"), ""); err != nil {
				failed.Add(1)
			}
		})
	}
	requests.Wait()
	if opened := proxy.Traffic().Connections; opened > 50 || failed.Load() == 0 {
		t.Errorf("%d connections after %d timeouts, want at most 50 after some", opened, failed.Load())
	}
}

// Another process's CREATE TABLE blocks the table in the same way, and can take seconds.
func TestSetupOutlastsTheLockWaitLimit(t *testing.T) {
	n, table := mariaDB.shared(t), newName()
	t.Parallel()
	s, blocker := setUp(t, open(t, at(n.Addr, table))), pool(t, n.Addr, "")
	if _, err := blocker.Exec("LOCK TABLES " + table + " WRITE"); err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(2*time.Second, func() { _ = blocker.Close() }).Stop()
	setUp(t, s)
}

// The server reports a lock only after the default CallLimit has passed.
func TestDefaultSettingsNameTheTableLock(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		client := func() *quorum.Locker {
			l, err := quorum.New(setUp(t, open(t, at(n.Addr, table))))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = l.Close(context.Background()) })
			return l
		}
		holder := client()
		acceptance.Initialize(t, holder)
		lease := acceptance.Acquire(t, holder, "backup", quorum.TTL(6*time.Second))
		blocker := pool(t, n.Addr, "")
		defer blocker.Close()
		if _, err := blocker.Exec("LOCK TABLES " + table + " READ"); err != nil {
			t.Fatal(err)
		}
		named := func(err error) bool {
			t.Log(err)
			return strings.Contains(fmt.Sprint(err), "table lock")
		}
		// A busy machine can delay the diagnosis past the deadline. Each try is a new client's first request.
		acceptance.Await(t, "a single attempt that names the lock", func() bool {
			_, err := client().TryAcquire(t.Context(), "other")
			return named(err)
		})
		acceptance.Await(t, "a waiter that names the lock", func() bool {
			_, err := client().Acquire(t.Context(), "other", quorum.Wait(2500*time.Millisecond))
			return named(err)
		})
		acceptance.Await(t, "a status that names the lock", func() bool {
			status, err := client().Inspect(t.Context(), "other")
			return err == nil && named(status.Stores[0].Err)
		})
		if <-lease.Context().Done(); !named(context.Cause(lease.Context())) {
			t.Error("the holder's error does not name the lock")
		}
	})
}
