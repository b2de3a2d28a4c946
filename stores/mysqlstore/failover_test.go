//go:build linux

package mysqlstore_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mysqlstore"
)

// decided repeats an acquisition until the store decides it, because old connections fail first.
func decided(t *testing.T, s quorum.Store, r quorum.Request) (g quorum.Grant, err error) {
	t.Helper()
	acceptance.Await(t, "a decision", func() bool {
		g, err = s.Acquire(t.Context(), r)
		_, refused := errors.AsType[*quorum.RefusedError](err)
		return err == nil || refused
	})
	return g, err
}

// wantQuarantine checks that the first decision of a store is a quarantine.
func wantQuarantine(t *testing.T, s *mysqlstore.Store, key string) {
	t.Helper()
	_, err := decided(t, s, newRequest(key))
	acceptance.WantOutcome(t, err, quorum.OutcomeQuarantined)
}

func TestPromotionAndFailback(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		primary := f.start(t, testserver.MySQLBinlog())
		replica := f.start(t, testserver.MySQLReplicaOf(primary))
		proxy := testserver.NewProxy(t, primary.Addr)
		// Each table has its own record, so no client starts a quarantine on behalf of another.
		running := map[string]*mysqlstore.Store{
			"dsn":    open(t, at(proxy.Addr, "dsn")),
			"pool":   setUp(t, onPool(t, pool(t, proxy.Addr, "multiStatements=true"), "pool")),
			"exited": open(t, at(primary.Addr, "exited")),
			"idle":   open(t, at(primary.Addr, "idle")),
		}
		for _, s := range running {
			voting(t, s)
		}
		const maxTTL = 2 * time.Second
		locks := acceptance.Locker(t, open(t, at(proxy.Addr, "locker")), quorum.TTL(maxTTL), quorum.MaxTTL(maxTTL), quorum.CallLimit(maxTTL/2))
		acceptance.Initialize(t, locks)
		replica.CatchUp(primary)
		_, err := open(t, at(replica.Addr, "dsn")).Acquire(t.Context(), newRequest("k"))
		wantError(t, err, quorum.ErrNotWritable, "read-only replica")

		replica.StopReplication()
		for _, s := range running {
			acceptance.MustAcquire(t, s, newRequest("missed"))
		}
		missed := acceptance.Cycle(t, locks, "job")
		if got := replica.Value(t, "SELECT COUNT(*) FROM dsn WHERE id LIKE 'lock.%'"); got != "0" {
			t.Fatalf("the replica has %s locks, so it did not miss the grant", got)
		}
		primary.Exec(t, "SET GLOBAL read_only = 1") // its connections stay open
		replica.Promote()
		proxy.Redirect(replica.Addr)
		for _, s := range []*mysqlstore.Store{running["dsn"], running["pool"], open(t, at(replica.Addr, "exited"))} {
			wantQuarantine(t, s, "missed")
		}
		promoted := acceptance.Cycle(t, locks, "job")
		if promoted <= missed {
			t.Errorf("token %d on the promoted replica after %d", promoted, missed)
		}

		// The old primary returns with its data, and has no trace of the other's grants.
		replica.Stop()
		primary.Restart()
		proxy.Move(primary.Addr)
		for _, s := range []*mysqlstore.Store{running["dsn"], running["pool"], running["idle"], open(t, at(primary.Addr, "exited"))} {
			wantQuarantine(t, s, "granted elsewhere")
		}
		if token := acceptance.Cycle(t, locks, "job"); token <= promoted {
			t.Errorf("token %d after the failback, and %d before it", token, promoted)
		}
		if f == mySQL && !soak.Pick(false, true) { // it starts slowly
			return
		}

		// The old primary is rebuilt from the promoted replica, and is then promoted in turn.
		replica.Restart()
		primary.Wipe()
		primary.Follow(replica)
		primary.CatchUp(replica)
		primary.Promote()
		if got := primary.Value(t, "SELECT COUNT(*) FROM locker WHERE id LIKE 'lock.%'"); got == "0" {
			t.Error("the rebuilt server lacks the promoted replica's lock")
		}
		wantQuarantine(t, running["idle"], "k")
	})
}

// The old primary learns of the other's grants only through replication, because it does not restart.
func TestFailbackToAServerThatReplicated(t *testing.T) {
	testserver.Integration(t)
	t.Parallel()
	a := testserver.MariaDB(t, testserver.MySQLBinlog())
	b := testserver.MariaDB(t, testserver.MySQLReplicaOf(a))
	onA := voting(t, open(t, at(a.Addr, "failback")))
	b.CatchUp(a)
	b.Promote()
	a.Follow(b)

	b.Exec(t, "SET GLOBAL binlog_format = STATEMENT") // a read-only replica would skip the store's writes
	onB := open(t, at(b.Addr, "failback"))
	err := onB.Setup(t.Context())
	if wantError(t, err, quorum.ErrUnsupported, "binlog_format is STATEMENT"); err != nil {
		b.Exec(t, "SET GLOBAL binlog_format = MIXED")
	}
	acceptance.MustAcquire(t, voting(t, onB), newRequest("k"))

	b.Exec(t, "SET GLOBAL read_only = 1")
	a.CatchUp(b)
	a.Promote()
	wantQuarantine(t, onA, "k")
}

// Two replicas of one primary can have the same server_id, and MariaDB has no server_uuid.
func TestServersWithTheSameIDHaveDifferentEpochs(t *testing.T) {
	a := mariaDB.shared(t)
	t.Parallel()
	b, table := testserver.MariaDB(t, testserver.MySQLArgs("--server-id="+a.Value(t, "SELECT @@server_id"))), newName()
	voting(t, open(t, at(a.Addr, table)))
	b.Exec(t, fmt.Sprintf(mysqlstore.CreateTable, table),
		a.Value(t, "SELECT CONCAT('INSERT INTO "+table+" VALUES ', GROUP_CONCAT('(0x', HEX(id), ',0x', HEX(version), ',0x', HEX(value), ')')) FROM "+table))
	wantQuarantine(t, open(t, at(b.Addr, table)), "k")
}

// A MariaDB session keeps the server_id with which it began.
func TestOldAndNewConnectionsHaveTheSameEpoch(t *testing.T) {
	n := testserver.MariaDB(t)
	t.Parallel()
	epoch := func(s *mysqlstore.Store) string {
		_, status, err := s.Driver().Get(t.Context(), "test.a")
		if err != nil {
			t.Fatal(err)
		}
		return status.Epoch
	}
	old := setUp(t, open(t, n.DSN()))
	epoch(old)
	n.Exec(t, "SET GLOBAL server_id = 4242")
	if a, b := epoch(old), epoch(open(t, n.DSN())); a != b {
		t.Errorf("the epoch is %q on the old connection and %q on a new one", a, b)
	}
}

func TestRestartAndWipeStartAQuarantine(t *testing.T) {
	testserver.Integration(t)
	t.Parallel()
	n := testserver.MariaDB(t)
	s := open(t, n.DSN())
	for _, fault := range []func(){n.Wipe, n.Restart} {
		voting(t, s)
		if _, err := decided(t, s, newRequest("k")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // the resolution of the server's start time
		fault()
		acceptance.SetUp(t, s)
		wantQuarantine(t, s, "other")
	}
}

func TestQuarantineCoversCommitsThatACrashLoses(t *testing.T) {
	n := testserver.MariaDB(t, testserver.MySQLArgs("--innodb-flush-log-at-timeout=2700"))
	t.Parallel()
	const maxTTL = 2 * time.Second
	s := voting(t, open(t, n.DSN()))
	locks := acceptance.Locker(t, open(t, at(n.Addr, "locker")), quorum.TTL(maxTTL), quorum.MaxTTL(maxTTL), quorum.CallLimit(maxTTL/2))
	acceptance.Initialize(t, locks)
	time.Sleep(time.Second) // the resolution of the server's start time
	n.Exec(t, "SET GLOBAL innodb_flush_log_at_trx_commit = 0")
	acceptance.MustAcquire(t, s, newRequest("k"))
	lost := acceptance.Cycle(t, locks, "job")
	n.Restart()
	if got := n.Value(t, "SELECT COUNT(*) FROM locker WHERE id LIKE 'lock.%'"); got != "0" {
		t.Skip("the server flushed the grant before it was killed")
	}
	wantQuarantine(t, s, "k")
	if token := acceptance.Cycle(t, locks, "job"); token <= lost {
		t.Errorf("token %d after the crash, and %d before it", token, lost)
	}
}

// startMember starts a member of a single-primary group. Without a seed, it creates the group.
func startMember(t *testing.T, seed *testserver.MySQLNode) *testserver.MySQLNode {
	n := testserver.MySQL(t, testserver.MySQLBinlog(), testserver.MySQLArgs("--gtid-mode=ON", "--enforce-gtid-consistency=ON",
		"--performance-schema=ON", "--report-host="+testserver.Host(), "--plugin-load-add=group_replication.so",
		"--group-replication-start-on-boot=OFF", "--group-replication-communication-stack=MYSQL",
		"--group-replication-ssl-mode=DISABLED", "--group-replication-recovery-use-ssl=OFF",
		"--group-replication-group-name=6f1f0c3e-0000-4000-8000-000000000001"))
	join := "SET GLOBAL group_replication_bootstrap_group = ON"
	if seed != nil {
		join = "SET GLOBAL group_replication_group_seeds = '" + seed.Addr + "'"
	}
	n.Exec(t, "SET GLOBAL group_replication_local_address = '"+n.Addr+"'", join,
		"CHANGE REPLICATION SOURCE TO SOURCE_USER = 'admin' FOR CHANNEL 'group_replication_recovery'", "START GROUP_REPLICATION")
	acceptance.Await(t, "the member to be online", func() bool {
		return n.Value(t, "SELECT member_state FROM performance_schema.replication_group_members WHERE member_id = @@server_uuid") == "ONLINE"
	})
	return n
}

// A primary that has lost its majority stays writable by its own settings, while the other members
// may have elected a new one.
func TestPrimaryWithoutAMajorityServesNoRead(t *testing.T) {
	testserver.Integration(t)
	if testserver.Host() != "127.0.0.1" {
		t.Skip("Group Replication accepts only the address of a network interface")
	}
	t.Parallel()
	primary := startMember(t, nil)
	secondary := startMember(t, primary)
	table, dsn := limited(t, primary)
	stores := map[string]*mysqlstore.Store{
		"DSN":  voting(t, open(t, dsn)),
		"pool": onPool(t, pool(t, primary.Addr, "group_replication_consistency='BEFORE'"), table),
	}
	for name, s := range stores {
		acceptance.MustAcquire(t, s, newRequest(name))
	}
	_, err := onPool(t, pool(t, primary.Addr, ""), table).Acquire(t.Context(), newRequest("k"))
	wantError(t, err, quorum.ErrUnsupported, "group_replication_consistency")

	primary.Exec(t, "SET GLOBAL group_replication_unreachable_majority_timeout = 1")
	secondary.Stall()
	stores["new connection"] = open(t, dsn)
	for name, s := range stores {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		if _, _, err := s.Driver().Get(ctx, "test.a"); err == nil {
			t.Errorf("%s: the read succeeded", name)
		}
		cancel()
	}

	acceptance.Await(t, "the primary to leave the group", func() bool { return primary.Value(t, "SELECT @@read_only") != "0" })
	_, _, err = open(t, dsn).Driver().Get(t.Context(), "test.a")
	wantError(t, err, quorum.ErrNotWritable, "primary")
}
