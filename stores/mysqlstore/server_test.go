//go:build linux

package mysqlstore_test

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mysqlstore"
)

// limited returns the DSN of a new table, for a user with only the documented privileges.
func limited(t *testing.T, n *node) (table, dsn string) {
	table = newName()
	n.Exec(t, fmt.Sprintf(mysqlstore.CreateTable, table))
	user, dsn := account(t, n, table, "")
	n.Exec(t, fmt.Sprintf(grant, table, user))
	return table, dsn
}

func TestUnsafeServersAreRejected(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n := f.start(t, testserver.MySQLBinlog())
		table, dsn := limited(t, n)
		s := voting(t, open(t, dsn))
		type change struct {
			apply, revert, want string
			inspected           bool // a running client notices it only in its next inspection
		}
		const flush = "SET GLOBAL innodb_flush_log_at_trx_commit = "
		changes := []change{
			{"ALTER TABLE {table} ENGINE = MyISAM", "ALTER TABLE {table} ENGINE = InnoDB", "is MyISAM, not InnoDB", true},
		}
		if f == mySQL { // the plugin opens no port until the group is started
			n.Exec(t, "INSTALL PLUGIN group_replication SONAME 'group_replication.so'")
			const single = "SET GLOBAL group_replication_single_primary_mode = "
			changes = append(changes, change{single + "OFF", single + "ON", "multi-primary Group Replication", true})
		}
		for _, c := range changes {
			t.Run(c.want, func(t *testing.T) {
				table, dsn := limited(t, n) // ALTER TABLE can quarantine it
				s, r := voting(t, open(t, dsn)), newRequest(c.want)
				acceptance.MustAcquire(t, s, r)
				if n.Exec(t, strings.ReplaceAll(c.apply, "{table}", table)); c.inspected {
					s.AgeInspection()
				}
				for _, client := range []*mysqlstore.Store{s, s, open(t, dsn), onPool(t, pool(t, n.Addr, ""), table)} {
					_, err := client.Extend(t.Context(), r)
					wantError(t, err, quorum.ErrUnsupported, c.want)
				}
				wantError(t, s.Setup(t.Context()), quorum.ErrUnsupported, c.want)
				n.Exec(t, strings.ReplaceAll(c.revert, "{table}", table))
				acceptance.MustExtend(t, s, r)
			})
		}
		for parameter, want := range map[string]string{"binlog_format=STATEMENT": "binlog_format is STATEMENT", "sql_log_bin=0": "sql_log_bin is off"} {
			t.Run(want, func(t *testing.T) {
				_, err := onPool(t, pool(t, n.Addr, parameter), table).Acquire(t.Context(), newRequest(want))
				wantError(t, err, quorum.ErrUnsupported, want)
			})
		}
		for _, c := range []change{
			{apply: flush + "0", revert: flush + "1", want: "innodb_flush_log_at_trx_commit is 0"},
			{apply: flush + "2", revert: flush + "1", want: "innodb_flush_log_at_trx_commit is 2"},
			{apply: "SET GLOBAL sync_binlog = 0", revert: "SET GLOBAL sync_binlog = 1", want: "sync_binlog is 0"},
		} {
			t.Run("advice if "+c.want, func(t *testing.T) {
				for _, statement := range []string{c.apply, c.revert} {
					n.Exec(t, statement)
					acceptance.MustAcquire(t, s, newRequest(c.want+statement))
					if advice := strings.Join(s.Advice(), ""); strings.Contains(advice, c.want) != (statement == c.apply) {
						t.Errorf("Advice = %q after %s", advice, statement)
					}
				}
			})
		}
		if f == mariaDB {
			t.Run("InnoDB flushes without the binary log", func(t *testing.T) {
				n.Exec(t, flush+"3", "SET GLOBAL sync_binlog = 0")
				if acceptance.MustAcquire(t, s, newRequest("k")); len(s.Advice()) > 0 {
					t.Errorf("Advice = %q", s.Advice())
				}
			})
		}
		t.Run("read_only", func(t *testing.T) {
			_, dsn := limited(t, n)
			acceptance.Unwritable{
				Store: open(t, dsn), Remedy: "connect to the primary",
				Reject: func() { n.Exec(t, "SET GLOBAL read_only = 1") }, Accept: func() { n.Exec(t, "SET GLOBAL read_only = 0") },
			}.Run(t)
		})
		t.Run("an administrator does not write to a read-only server", func(t *testing.T) {
			d, missing := open(t, at(n.Addr, table)).Driver(), newName()
			version, err := d.Put(t.Context(), "test.a", []byte("1"), "")
			if err != nil {
				t.Fatal(err)
			}
			n.Exec(t, "SET GLOBAL read_only = 1")
			defer n.Exec(t, "SET GLOBAL read_only = 0")
			_, created := d.Put(t.Context(), "test.b", []byte("2"), "")
			_, updated := d.Put(t.Context(), "test.a", []byte("2"), version)
			setup := open(t, at(n.Addr, missing)).Setup(t.Context())
			for _, err := range []error{created, updated, d.Delete(t.Context(), "test.a", version), setup} {
				wantError(t, err, quorum.ErrNotWritable, "read-only replica")
				acceptance.WantOutcome(t, err, quorum.OutcomeUndelivered)
			}
			if got := n.Value(t, "SELECT GROUP_CONCAT(id, value) FROM "+table+" WHERE id LIKE 'test.%'"); got != "test.a1" {
				t.Errorf("the table contains %q, want the first write", got)
			}
			if n.Value(t, "SHOW TABLES LIKE '"+missing+"'") != "" {
				t.Error("a table was created")
			}
		})
		t.Run("a DSN overrides the server's session defaults", func(t *testing.T) {
			n.Exec(t, "SET GLOBAL autocommit = 0", "SET GLOBAL TRANSACTION ISOLATION LEVEL READ UNCOMMITTED")
			d := open(t, dsn).Driver()
			tx, err := pool(t, n.Addr, "").BeginTx(t.Context(), nil)
			if err == nil {
				defer tx.Rollback()
				_, err = tx.Exec("INSERT INTO " + table + " VALUES ('test.c', '1', '1')")
			}
			if err == nil {
				_, err = d.Put(t.Context(), "test.d", []byte("1"), "")
			}
			if err != nil {
				t.Fatal(err)
			}
			if items, _, err := d.Get(t.Context(), "test.c"); err != nil || items[0].Version != "" {
				t.Errorf("Get of an uncommitted row = %v, %v", items, err)
			}
			if items, _, err := open(t, dsn).Driver().Get(t.Context(), "test.d"); err != nil || items[0].Version == "" {
				t.Errorf("another client's Get of a written row = %v, %v", items, err)
			}
		})
	})
}

func TestGaleraIsRejected(t *testing.T) {
	testserver.Integration(t)
	t.Parallel()
	providers, _ := filepath.Glob("/usr/lib*/galera*/libgalera_smm.so")
	if len(providers) == 0 {
		t.Fatal("the Galera library is missing; install the package galera-4")
	}
	host := testserver.Host()
	n := testserver.MariaDB(t, testserver.MySQLArgs("--wsrep-on", "--wsrep-provider="+providers[0], "--wsrep-cluster-address=gcomm://",
		"--binlog-format=ROW", "--wsrep-node-address="+host,
		"--wsrep-provider-options=gcache.size=1M;gmcast.listen_addr=tcp://"+net.JoinHostPort(host, "0")))
	acceptance.Await(t, "the cluster to be ready", func() bool {
		return n.Value(t, "SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'wsrep_ready'") == "ON"
	})
	_, dsn := limited(t, n)
	_, err := open(t, dsn).Acquire(t.Context(), newRequest("k"))
	wantError(t, err, quorum.ErrUnsupported, "Galera")
}

// Percona XtraDB Cluster is not available to the tests, so the inspection reads its variables from a table.
func TestGaleraProviderIsRejectedOnMySQL(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, variables := f.shared(t), newName()
		s, db := open(t, n.DSN()), pool(t, n.Addr, "")
		n.Exec(t, "CREATE TABLE "+variables+" (variable_name TEXT, variable_value TEXT)", "INSERT INTO "+variables+" VALUES ('wsrep_provider', '')")
		query := strings.Replace(fmt.Sprintf(mysqlstore.Inspection, variables), mysqlstore.GlobalVariables, variables, 1)
		for provider, rejected := range map[string]bool{"none": false, "": false, "/usr/lib/galera4/libgalera_smm.so": f == mySQL} {
			n.Exec(t, "UPDATE "+variables+" SET variable_value = '"+provider+"'")
			var engine, cluster []byte
			if err := db.QueryRow(query).Scan(&engine, &cluster); err != nil {
				t.Fatal(err)
			}
			if err := s.CheckInspection(string(engine), string(cluster)); rejected {
				wantError(t, err, quorum.ErrUnsupported, "Percona XtraDB Cluster")
			} else if err != nil {
				t.Errorf("wsrep_provider = %q: %v", provider, err)
			}
		}
	})
}

func TestSchemaIsVerified(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n := f.shared(t)
		for change, want := range map[string]string{
			"DROP PRIMARY KEY":                                "no primary key",
			"DROP PRIMARY KEY, ADD INDEX (id)":                "no primary key",
			"DROP PRIMARY KEY, ADD PRIMARY KEY (id, version)": "no primary key",
			"DROP PRIMARY KEY, ADD PRIMARY KEY (id(8))":       "no primary key",
			"MODIFY id VARCHAR(64)":                           "MODIFY id VARBINARY(64)",
			"MODIFY id BINARY(64)":                            "MODIFY id VARBINARY(64)",
			"MODIFY version VARBINARY(8)":                     "MODIFY version VARBINARY(32)",
			"MODIFY value BLOB":                               "MODIFY value MEDIUMBLOB",
			"MODIFY value MEDIUMTEXT":                         "MODIFY value MEDIUMBLOB",
			"DROP version":                                    "not a lock table",

			"MODIFY id VARBINARY(255), MODIFY value LONGBLOB, ADD note INT":                  "",
			"DROP PRIMARY KEY, ADD n BIGINT AUTO_INCREMENT PRIMARY KEY, ADD UNIQUE KEY (id)": "",
		} {
			t.Run(change, func(t *testing.T) {
				table, dsn := limited(t, n)
				n.Exec(t, "ALTER TABLE "+table+" "+change)
				if want == "" {
					voting(t, open(t, dsn))
				}
				for _, s := range []*mysqlstore.Store{open(t, dsn), onPool(t, pool(t, n.Addr, unusualSession(n)), table)} {
					if want == "" {
						acceptance.MustAcquire(t, s, newRequest(fmt.Sprintf("%p", s)))
						continue
					}
					_, err := s.Acquire(t.Context(), newRequest("k"))
					wantError(t, err, quorum.ErrUnsupported, want)
					wantError(t, s.Setup(t.Context()), quorum.ErrUnsupported, want)
				}
			})
		}
	})
}
