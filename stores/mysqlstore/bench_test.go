//go:build linux

package mysqlstore_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mysqlstore"
)

// cycle acquires and releases a lock.
type cycle func(ctx context.Context, key string) error

// BenchmarkAgainstMinimalLock reports the rate of uncontended locks, that of a minimal durable lock,
// and their ratio. The two alternate on one server, so that load affects both alike. Each client has
// its own pool and keys. ns/op is the duration of a round and has no meaning.
func BenchmarkAgainstMinimalLock(b *testing.B) {
	for _, f := range []*flavor{mariaDB, mySQL} {
		b.Run(f.name, func(b *testing.B) {
			options := []testserver.MySQLOption{testserver.MySQLDurable()}
			if f == mySQL { // as in its default configuration
				options = append(options, testserver.MySQLBinlog())
			}
			n := f.start(b, options...)
			n.Exec(b, "CREATE TABLE minimal (id VARBINARY(64) PRIMARY KEY, owner VARBINARY(32), expires DATETIME(6)) ENGINE = InnoDB")
			for _, clients := range []int{1, 16} {
				b.Run(fmt.Sprint("clients=", clients), func(b *testing.B) { compare(b, n, clients) })
			}
		})
	}
}

func BenchmarkBurst(b *testing.B) {
	proxy := testserver.NewProxy(b, mariaDB.start(b, testserver.MySQLDurable()).Addr)
	acceptance.BenchmarkBurst(b, mysqlstore.Opener(), at(proxy.Addr, "burst"), proxy.Delay, func() int { return proxy.Traffic().Connections })
}

func compare(b *testing.B, n *node, clients int) {
	keys := 128 / clients // for each client, which uses all of them in a round
	var ours, minimal []cycle
	for client := range clients {
		db := pool(b, n.Addr, "interpolateParams=true") // one round trip per statement
		for k := range keys {
			if _, err := db.Exec("INSERT IGNORE INTO minimal VALUES (?, NULL, NOW(6))", fmt.Sprint(client, "/", k)); err != nil {
				b.Fatal(err)
			}
		}
		ours, minimal = append(ours, quorumLock(b, n)), append(minimal, minimalLock(db))
	}
	round := func(cycles []cycle) time.Duration {
		var all sync.WaitGroup
		began := time.Now()
		for client, run := range cycles {
			all.Go(func() { // ends before Wait returns
				for k := range keys {
					if err := run(b.Context(), fmt.Sprint(client, "/", k)); err != nil {
						b.Error(err)
					}
				}
			})
		}
		all.Wait()
		return time.Since(began)
	}
	round(ours) // connects and creates the rows
	round(minimal)
	var ourTime, minimalTime time.Duration
	for b.Loop() {
		ourTime += round(ours)
		minimalTime += round(minimal)
	}
	locks := float64(b.N * clients * keys)
	b.ReportMetric(locks/ourTime.Seconds(), "locks/s")
	b.ReportMetric(locks/minimalTime.Seconds(), "minimal-locks/s")
	b.ReportMetric(minimalTime.Seconds()/ourTime.Seconds(), "ratio")
}

func quorumLock(b *testing.B, n *node) cycle {
	set, err := quorum.Open(b.Context(), []string{n.DSN()}, mysqlstore.Opener())
	if err != nil {
		b.Fatal(err)
	}
	locks := acceptance.Locker(b, set, quorum.TTL(time.Minute), quorum.CallLimit(15*time.Second))
	acceptance.Initialize(b, locks)
	return func(ctx context.Context, key string) error {
		lease, err := locks.Acquire(ctx, key)
		if err != nil {
			return err
		}
		return lease.Release(ctx)
	}
}

// minimalLock takes two conditional updates of an existing row. It has no fencing tokens, no queue
// and no detection of data loss.
func minimalLock(db *sql.DB) cycle {
	update := func(ctx context.Context, statement string, args ...any) error {
		result, err := db.ExecContext(ctx, statement, args...)
		if err != nil {
			return err
		}
		if changed, err := result.RowsAffected(); err != nil || changed != 1 {
			return fmt.Errorf("%s changed %d rows: %v", statement, changed, err)
		}
		return nil
	}
	return func(ctx context.Context, key string) error {
		owner := rand.Text()
		err := update(ctx, "UPDATE minimal SET owner = ?, expires = NOW(6) + INTERVAL 1 MINUTE WHERE id = ? AND (owner IS NULL OR expires < NOW(6))", owner, key)
		if err != nil {
			return err
		}
		return update(ctx, "UPDATE minimal SET owner = NULL WHERE id = ? AND owner = ?", key, owner)
	}
}
