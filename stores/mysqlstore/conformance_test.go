//go:build linux

package mysqlstore_test

import (
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kvstore"
	"github.com/quorumlock/quorum/stores/kvstore/kvtest"
	"github.com/quorumlock/quorum/stores/mysqlstore"
	"github.com/quorumlock/quorum/storetest"
)

// tables provides empty tables. It reuses them, because creating one takes longer than most checks.
type tables struct {
	node *node
	free chan string
	of   sync.Map // the table of each store or driver
}

func newTables(n *node) *tables { return &tables{node: n, free: make(chan string, 100)} }

func (p *tables) next(t *testing.T) (table string) {
	select {
	case table = <-p.free:
		p.node.Exec(t, "DELETE FROM "+table)
	default:
		table = newName()
		setUp(t, open(t, at(p.node.Addr, table)))
	}
	t.Cleanup(func() { p.free <- table })
	return table
}

func (p *tables) get(client any) string {
	table, _ := p.of.Load(client)
	return table.(string)
}

// The first client of each check comes from a DSN, and the second from a *sql.DB.
func TestConformance(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n := f.shared(t)
		all, db := newTables(n), pool(t, n.Addr, "multiStatements=true")
		storetest.Run(t, storetest.Factory{
			New: func(t *testing.T) quorum.Store {
				table := all.next(t)
				s := open(t, at(n.Addr, table))
				all.of.Store(s, table)
				return s
			},
			Second:   func(t *testing.T, first quorum.Store) quorum.Store { return onPool(t, db, all.get(first)) },
			Restart:  func(t *testing.T, s quorum.Store) { n.Exec(t, "DELETE FROM "+all.get(s)) },
			Parallel: true,
			// A vote starts no earlier than the estimated time of the previous write to its key.
			ExpirySkew: 250 * time.Millisecond,
		})
	})
}

// unusualSession returns driver parameters that change the meaning of ordinary statements.
func unusualSession(n *node) string {
	isolation, mode := "transaction_isolation", "'ANSI,NO_BACKSLASH_ESCAPES,TRADITIONAL'"
	if n.IsMariaDB() {
		isolation, mode = "tx_isolation", "'ORACLE,EMPTY_STRING_IS_NULL,NO_BACKSLASH_ESCAPES,TRADITIONAL'"
	}
	return url.Values{
		"autocommit": {"0"}, isolation: {"'READ-UNCOMMITTED'"}, "time_zone": {"'-09:30'"}, "sql_mode": {mode}, "completion_type": {"CHAIN"},
		"sql_select_limit": {"1"}, "sql_safe_updates": {"1"}, "charset": {"gbk"}, "lock_wait_timeout": {"77"}, "innodb_lock_wait_timeout": {"88"},
		"clientFoundRows": {"true"}, "parseTime": {"true"}, "rejectReadOnly": {"true"},
	}.Encode()
}

func TestDriverRules(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n := f.shared(t)
		all, admin := newTables(n), pool(t, n.Addr, "")
		unusual, sequential := pool(t, n.Addr, "multiStatements=true&"+unusualSession(n)), pool(t, n.Addr, "autocommit=0")
		for name, client := range map[string]func(t *testing.T, table string) *mysqlstore.Store{
			"DSN":                     func(t *testing.T, table string) *mysqlstore.Store { return open(t, at(n.Addr, table)) },
			"unusual sessions":        func(t *testing.T, table string) *mysqlstore.Store { return onPool(t, unusual, table) },
			"without multiStatements": func(t *testing.T, table string) *mysqlstore.Store { return onPool(t, sequential, table) },
		} {
			t.Run(name, func(t *testing.T) {
				if name == "without multiStatements" && f == mySQL && !soak.Pick(false, true) {
					t.Skip("runs in the soak suite, because it sends the same statements as the other clients")
				}
				kvtest.Run(t, kvtest.Factory{
					New: func(t *testing.T) kvstore.Driver {
						table := all.next(t)
						d := client(t, table).Driver()
						all.of.Store(d, table)
						return d
					},
					Second: func(t *testing.T, first kvstore.Driver) kvstore.Driver {
						return open(t, at(n.Addr, all.get(first))).Driver()
					},
					Wipe: func(t *testing.T, d kvstore.Driver) { n.Exec(t, "TRUNCATE "+all.get(d)) },
					Block: func(t *testing.T, d kvstore.Driver) func() {
						conn, err := admin.Conn(t.Context())
						if err == nil {
							_, err = conn.ExecContext(t.Context(), "LOCK TABLES "+all.get(d)+" WRITE")
						}
						if err != nil {
							t.Fatal(err)
						}
						return func() {
							if _, err := conn.ExecContext(t.Context(), "UNLOCK TABLES"); err != nil {
								t.Error(err)
							}
							_ = conn.Close()
						}
					},
					Uncertainty: time.Millisecond,
				})
			})
		}
	})
}

func TestAcceptance(t *testing.T) {
	testserver.Integration(t)
	t.Parallel()
	nodes := []*node{mySQL.shared(t), mariaDB.shared(t), testserver.MariaDB(t)}
	acceptance.Suite{TTL: time.Second, New: func(t *testing.T) (members []acceptance.Member) {
		for i, n := range nodes {
			table := newName()
			s := setUp(t, open(t, n.DSN()+"?table="+table+"&name="+"abc"[i:i+1]))
			members = append(members, acceptance.Member{Store: s, Forget: func() { n.Exec(t, "TRUNCATE "+table) }})
		}
		return members
	}}.Run(t)
}

func TestOneProcessHoldsManyLeases(t *testing.T) {
	for _, f := range []*flavor{mariaDB, mySQL} {
		t.Run(f.name, func(t *testing.T) {
			if !soak.Pick(false, true) {
				t.Skip("runs in the soak suite, because it takes more than a minute")
			}
			t.Parallel()
			dsn := at(f.start(t, testserver.MySQLDurable()).Addr, "leases")
			acceptance.Capacity{Store: open(t, dsn), Other: open(t, dsn), Leases: 2000, Waits: 10, Options: []quorum.Option{
				quorum.TTL(2 * time.Minute), quorum.MaxTTL(2 * time.Minute), quorum.RenewEvery(30 * time.Second), quorum.CallLimit(25 * time.Second),
			}}.Run(t)
		})
	}
}
