//go:build unix

package testserver

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// MySQLNode is a MySQL or MariaDB server with a dedicated data directory. Stop kills it, and Stall
// pauses it. It is not safe for concurrent use, except for Exec, Value and DSN.
type MySQLNode struct {
	// Addr is the server's host and port. It is stable across restarts.
	Addr string
	// Socket is the path of the server's Unix socket.
	Socket string

	process
	flavor   *mysqlFlavor
	program  string
	dir      string
	port     int
	id       uint32
	readOnly bool
	readyAt  time.Time // not before the start of its latest run
	copiedAt []string  // the primary's binary log file and position when CopyData was called
	options  mysqlOptions
}

type mysqlOptions struct {
	args    []string
	durable bool
	primary *MySQLNode
}

// MySQLOption is an option for [MySQL] and [MariaDB].
type MySQLOption func(*mysqlOptions)

// MySQLArgs adds command-line options, which override the defaults.
func MySQLArgs(args ...string) MySQLOption {
	return func(o *mysqlOptions) { o.args = append(o.args, args...) }
}

// MySQLDurable makes InnoDB call fsync. By default it does not, to reduce disk load, although its
// variables say that commits are flushed. A killed server loses nothing either way.
func MySQLDurable() MySQLOption { return func(o *mysqlOptions) { o.durable = true } }

// MySQLBinlog enables the binary log, which a primary needs.
func MySQLBinlog() MySQLOption {
	return MySQLArgs("--log-bin=binlog", "--sync-binlog=1", "--log-slave-updates")
}

// MySQLReplicaOf enables the binary log and calls [MySQLNode.Follow].
func MySQLReplicaOf(primary *MySQLNode) MySQLOption {
	return func(o *mysqlOptions) { MySQLBinlog()(o); o.primary = primary }
}

// MySQLTLS makes the server offer TLS, and trust the client certificates of c.
func MySQLTLS(c *Certificates) MySQLOption {
	return MySQLArgs("--ssl-ca="+c.CA, "--ssl-cert="+c.Server.Cert, "--ssl-key="+c.Server.Key)
}

// MySQL starts a MySQL server that runs until the test ends. It has the empty database "locks", and
// the user "admin" with all privileges and no password.
func MySQL(t testing.TB, options ...MySQLOption) *MySQLNode {
	t.Helper()
	return startMySQL(t, oracleMySQL, options)
}

// MariaDB is like [MySQL] for MariaDB.
func MariaDB(t testing.TB, options ...MySQLOption) *MySQLNode {
	t.Helper()
	return startMySQL(t, mariaDB, options)
}

var mysqlServerIDs atomic.Uint32

func startMySQL(t testing.TB, flavor *mysqlFlavor, options []MySQLOption) *MySQLNode {
	t.Helper()
	n := &MySQLNode{flavor: flavor, program: Require(t, flavor.name), dir: serverDir(t)}
	n.Socket = filepath.Join(n.dir, "socket")
	for _, option := range options {
		option(&n.options)
	}
	n.process = process{
		t: t, name: flavor.name, log: filepath.Join(n.dir, "log"),
		command: func() *exec.Cmd {
			// Clients recognize a restart by the start time, which the server reports in seconds.
			<-time.After(time.Until(n.readyAt.Add(time.Second)))
			return n.logOutput(exec.Command(n.program, n.args()...))
		},
		ready: func() error {
			_, err := mysqlQuery(n.Addr, "DO 0")
			n.readyAt = time.Now()
			return err
		},
	}
	t.Cleanup(n.Stop)
	n.create()
	n.startOnFreePort(func() {
		n.port = freePort(t)
		n.Addr = net.JoinHostPort(Host(), strconv.Itoa(n.port))
		n.name = flavor.name + " on " + n.Addr
	})
	if n.options.primary != nil {
		n.Follow(n.options.primary)
	}
	return n
}

func (n *MySQLNode) data() string { return filepath.Join(n.dir, "data") }

// create replaces the data directory with a new one, and assigns a new server_id.
func (n *MySQLNode) create() {
	n.t.Helper()
	n.id = mysqlServerIDs.Add(1)
	n.readOnly = false
	n.copiedAt = nil
	err := os.RemoveAll(n.data())
	if err == nil {
		err = n.flavor.copyTemplate(n.program, n.data())
	}
	if err != nil {
		n.t.Fatalf("create the data directory of %s: %v", n.name, err)
	}
}

func (n *MySQLNode) args() []string {
	args := append(n.flavor.commonArgs(n.data()), "--tmpdir="+n.dir, "--socket="+n.Socket, "--pid-file="+filepath.Join(n.dir, "pid"),
		"--bind-address="+Host(), "--port="+strconv.Itoa(n.port), fmt.Sprint("--server-id=", n.id), "--relay-log=relay", "--max-connections=1000")
	if !slices.Contains(n.options.args, "--log-bin=binlog") {
		args = append(args, "--skip-log-bin")
	}
	if !n.options.durable {
		args = append(args, n.flavor.noSync...)
	}
	if n.readOnly {
		args = append(args, "--read-only")
	}
	return append(args, n.options.args...)
}

// DSN returns a quorum connection string for the administrator.
func (n *MySQLNode) DSN() string { return "mysql://admin@" + n.Addr + "/locks" }

// IsMariaDB reports whether the server is MariaDB rather than MySQL.
func (n *MySQLNode) IsMariaDB() bool { return n.flavor == mariaDB }

// Exec runs statements as the administrator, in one session, and fails t if one of them fails.
func (n *MySQLNode) Exec(t testing.TB, statements ...string) {
	t.Helper()
	n.row(t, statements...)
}

// Value returns the first value of a query's result, or "" if that is NULL or missing.
func (n *MySQLNode) Value(t testing.TB, query string) string {
	t.Helper()
	return append(n.row(t, query), "")[0]
}

func (n *MySQLNode) row(t testing.TB, statements ...string) []string {
	t.Helper()
	row, err := mysqlQuery(n.Addr, statements...)
	if err != nil {
		t.Fatalf("%s: %v", n.name, err)
	}
	return row
}

// Wipe kills the server, and starts a new, empty and writable one at the same address.
func (n *MySQLNode) Wipe() {
	n.t.Helper()
	n.Stop()
	n.create()
	n.Restart()
}

// CopyData kills a MySQL server and replaces its data with that of a primary without clients, as an
// operator does to rebuild a replica. Call Restart and Follow afterwards.
func (n *MySQLNode) CopyData(primary *MySQLNode) {
	n.t.Helper()
	n.Stop()
	n.id, n.copiedAt = mysqlServerIDs.Add(1), primary.row(n.t, "FLUSH ENGINE LOGS", n.flavor.showPosition)
	primary.Stall()
	defer primary.Resume()
	if err := errors.Join(os.RemoveAll(n.data()), os.CopyFS(n.data(), mysqlBackup{os.DirFS(primary.data())})); err != nil {
		n.t.Fatalf("copy the data of %s: %v", primary.name, err)
	}
}

// mysqlBackup is a data directory without the server's identity and replication logs.
type mysqlBackup struct{ fs.FS }

func (b mysqlBackup) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(b.FS, name)
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		base, _, _ := strings.Cut(e.Name(), ".")
		return base == "auto" || base == "binlog" || base == "relay"
	}), err
}

// Follow makes the server a read-only asynchronous replica. After CopyData, it replays what the
// primary has logged since. Otherwise, it must be empty, and replays the whole binary log.
func (n *MySQLNode) Follow(primary *MySQLNode) {
	n.t.Helper()
	n.readOnly = true
	source := fmt.Sprintf(n.flavor.changeSource, Host(), primary.port)
	if n.copiedAt != nil {
		source += fmt.Sprintf(", SOURCE_LOG_FILE = '%s', SOURCE_LOG_POS = %s", n.copiedAt[0], n.copiedAt[1])
	}
	n.Exec(n.t, "SET GLOBAL read_only = 1", source, "START REPLICA")
}

// CatchUp waits until a replica has applied everything that the primary has committed.
func (n *MySQLNode) CatchUp(primary *MySQLNode) {
	n.t.Helper()
	position := primary.row(n.t, n.flavor.showPosition)
	retry(n.t, n.name+" does not catch up", func() error {
		result := n.Value(n.t, fmt.Sprintf("SELECT %s('%s', %s, 5)", n.flavor.awaitPosition, position[0], position[1]))
		if result == "" || result == "-1" {
			return fmt.Errorf("replication is stopped or lags; the log ends with:\n%s", n.tail())
		}
		return nil
	})
}

// StopReplication makes a replica miss the primary's further writes.
func (n *MySQLNode) StopReplication() { n.t.Helper(); n.Exec(n.t, "STOP REPLICA") }

// Promote makes a replica a writable primary, without waiting for writes that it has not applied.
func (n *MySQLNode) Promote() {
	n.t.Helper()
	n.readOnly = false
	n.Exec(n.t, "STOP REPLICA", "RESET REPLICA ALL", "SET GLOBAL read_only = 0")
}
