//go:build unix

package testserver

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// PostgresNode is a PostgreSQL server with a dedicated data directory. It is not safe for
// concurrent use.
type PostgresNode struct {
	// Addr is the server's host and port. It is stable across restarts.
	Addr string

	process
	port    int
	bin     string // directory of postgres, initdb and the other server programs
	dir     string // data/ and the log; belongs to the user that runs the server
	options postgresOptions
}

type postgresOptions struct {
	config  []string
	env     []string
	standby *PostgresNode
	tls     *Certificates
	mutual  bool
	scram   bool
}

// PostgresOption is an option for [Postgres].
type PostgresOption func(*postgresOptions)

// PostgresConfig adds lines to postgresql.conf, such as "fsync = on". By default fsync is off, to
// reduce disk load.
func PostgresConfig(lines ...string) PostgresOption {
	return func(o *postgresOptions) { o.config = append(o.config, lines...) }
}

// PostgresDurable turns fsync on, without which clients reject lock values and Once.
func PostgresDurable() PostgresOption { return PostgresConfig("fsync = on") }

// PostgresEnv adds environment variables in the form "NAME=value".
func PostgresEnv(vars ...string) PostgresOption {
	return func(o *postgresOptions) { o.env = append(o.env, vars...) }
}

// PostgresTLS makes the server require TLS, with a certificate that clients do not trust.
func PostgresTLS() PostgresOption {
	return func(o *postgresOptions) { o.tls = &Certificates{} }
}

// PostgresMutualTLS makes the server accept only TLS, and only users with a certificate for their name.
func PostgresMutualTLS(c *Certificates) PostgresOption {
	return func(o *postgresOptions) { o.tls, o.mutual = c, true }
}

// PostgresPasswords makes a server without TLS require a password of every user except postgres.
func PostgresPasswords() PostgresOption {
	return func(o *postgresOptions) { o.scram = true }
}

// StandbyOf makes the server a streaming standby of primary.
func StandbyOf(primary *PostgresNode) PostgresOption {
	return func(o *postgresOptions) { o.standby = primary }
}

// Postgres starts a server that runs until the test ends. It runs initdb every time, so that
// system identifiers are unique. The user and the database are both named postgres, and there is
// no password.
func Postgres(t testing.TB, options ...PostgresOption) *PostgresNode {
	t.Helper()
	program, err := filepath.EvalSymlinks(Require(t, "postgres"))
	if err != nil {
		t.Fatal(err)
	}
	n := &PostgresNode{bin: filepath.Dir(program), dir: serverDir(t)}
	for _, option := range options {
		option(&n.options)
	}
	n.process = process{
		t: t, name: "postgres", log: filepath.Join(n.dir, "postgres.log"),
		command: func() *exec.Cmd {
			cmd := exec.Command("/bin/sh", "-c", `exec "$0" -D "$1" >>"$2" 2>&1`, program, n.data(), n.log)
			cmd.Env = append(os.Environ(), n.options.env...)
			return cmd
		},
		prepare: asServerUser,
		ready:   n.ping,
	}
	t.Cleanup(n.Stop)
	n.create()
	n.startOnFreePort(func() {
		n.port = freePort(t)
		n.Addr = net.JoinHostPort(Host(), strconv.Itoa(n.port))
		n.name = "postgres on " + n.Addr
		n.configure()
	})
	return n
}

// URL returns a connection string for the superuser.
func (n *PostgresNode) URL() string {
	mode := "disable"
	if n.options.tls != nil {
		mode = "require"
	}
	return "postgres://postgres@" + n.Addr + "/postgres?sslmode=" + mode
}

// Exec runs statements as the superuser, and fails the test if one of them fails.
func (n *PostgresNode) Exec(statements ...string) {
	n.t.Helper()
	n.tool("psql", "--no-psqlrc", "--dbname", n.URL(), "--command", strings.Join(statements, ";\n"))
}

// Dump runs pg_dump with the given arguments, and returns the file that it has written.
// Parallel tests may call Dump and Restore.
func (n *PostgresNode) Dump(t testing.TB, args ...string) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "dump.sql")
	n.client(t, "pg_dump", append(args, "--file", file)...)
	return file
}

// Restore executes a file from Dump, and fails the test if a statement fails.
func (n *PostgresNode) Restore(t testing.TB, file string) {
	t.Helper()
	n.client(t, "psql", "--no-psqlrc", "--set", "ON_ERROR_STOP=1", "--file", file)
}

// client runs a client program against the server. Unlike tool, it can access the test's files.
func (n *PostgresNode) client(t testing.TB, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(n.bin, program), append(args, "--dbname", n.URL())...)
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", program, err, text)
	}
}

// Stop kills all processes of the server as kill -9 does.
func (n *PostgresNode) Stop() {
	n.t.Helper()
	if n.alive() {
		n.signal(syscall.SIGSTOP) // so that it starts no more children
		n.signalGroup(syscall.SIGKILL)
	}
	n.end(syscall.SIGKILL)
}

// Terminate shuts the server down cleanly, without waiting for its clients.
func (n *PostgresNode) Terminate() {
	n.t.Helper()
	n.end(syscall.SIGINT)
}

// Restart kills the server if it is running, and starts it with the same address and data.
func (n *PostgresNode) Restart() {
	n.t.Helper()
	n.Stop()
	n.startAgain()
}

// startAgain starts the server with its existing data. It retries until the kernel has freed the
// shared memory of the killed server.
func (n *PostgresNode) startAgain() {
	n.t.Helper()
	var err error
	for range 20 {
		if err = n.start(); err == nil || !strings.Contains(err.Error(), "shared memory block") {
			break
		}
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

// Stall suspends the server's processes, which simulates a long pause of its machine.
func (n *PostgresNode) Stall() { n.t.Helper(); n.signalGroup(syscall.SIGSTOP) }

// Resume ends a Stall.
func (n *PostgresNode) Resume() { n.t.Helper(); n.signalGroup(syscall.SIGCONT) }

// signalGroup signals the server and its children, which are in separate process groups. It
// requires Linux.
func (n *PostgresNode) signalGroup(sig syscall.Signal) {
	n.t.Helper()
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", n.running.Pid, n.running.Pid))
	if err != nil {
		n.t.Fatal(err)
	}
	for field := range strings.FieldsSeq(string(children)) {
		if pid, err := strconv.Atoi(field); err == nil {
			_ = syscall.Kill(pid, sig) // it may have ended
		}
	}
	n.signal(sig)
}

// Promote promotes a standby and waits until it is the primary.
func (n *PostgresNode) Promote() {
	n.t.Helper()
	n.tool("pg_ctl", "promote", "-w", "-D", n.data())
}

// CopyDisk stops the server, copies its data directory as a backup, and starts it again.
func (n *PostgresNode) CopyDisk() (disk string) {
	n.t.Helper()
	n.end(syscall.SIGINT) // a fast shutdown, with a checkpoint
	disk = serverDir(n.t)
	n.tool("cp", "-a", n.data(), filepath.Join(disk, "data"))
	n.startAgain()
	return disk
}

// RestartFrom kills the server and restarts it from a copy of its data.
func (n *PostgresNode) RestartFrom(disk string) {
	n.t.Helper()
	n.Stop()
	if err := os.RemoveAll(n.data()); err != nil {
		n.t.Fatal(err)
	}
	n.tool("cp", "-a", filepath.Join(disk, "data"), n.data())
	n.startAgain()
}

func (n *PostgresNode) data() string { return filepath.Join(n.dir, "data") }

// create makes the data directory.
func (n *PostgresNode) create() {
	n.t.Helper()
	if n.options.standby != nil {
		p := n.options.standby
		n.tool("pg_basebackup", "-D", n.data(), "-d", p.URL(), "-R", "-c", "fast", "--no-sync")
		return
	}
	n.tool("initdb", "-D", n.data(), "-U", "postgres", "-A", "trust", "--no-sync", "-E", "UTF8", "--locale", "C")
}

// configure writes postgresql.conf.
func (n *PostgresNode) configure() {
	n.t.Helper()
	if n.options.scram {
		const rules = "host all postgres 127.0.0.0/8 trust\nhost all all 127.0.0.0/8 scram-sha-256\n"
		if err := os.WriteFile(filepath.Join(n.data(), "pg_hba.conf"), []byte(rules), 0o644); err != nil {
			n.t.Fatal(err)
		}
	}
	lines := append([]string{
		"listen_addresses = '" + Host() + "'", "unix_socket_directories = ''", "port = " + strconv.Itoa(n.port),
		"fsync = off", "max_connections = 200", "shared_buffers = 16MB", "max_wal_size = 256MB", "logging_collector = off",
		"dynamic_shared_memory_type = mmap", // uses the data directory; a killed server would leak POSIX shared memory
	}, n.options.config...)
	if n.options.tls != nil {
		lines = append(lines, n.configureTLS()...)
	}
	name := filepath.Join(n.data(), "postgresql.conf")
	if err := os.WriteFile(name, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		n.t.Fatal(err)
	}
}

// tool runs one of the server's programs, as the server's user.
func (n *PostgresNode) tool(program string, args ...string) {
	n.t.Helper()
	if program != "cp" {
		program = filepath.Join(n.bin, program)
	}
	cmd := exec.Command(program, args...)
	dieWithParent(cmd)
	asServerUser(cmd)
	cmd.Dir = "/"
	if text, err := cmd.CombinedOutput(); err != nil {
		n.t.Fatalf("%s: %v\n%s", program, err, text)
	}
}

// ping sends a startup message and returns nil if the server accepts connections.
func (n *PostgresNode) ping() error {
	c, err := net.DialTimeout("tcp", n.Addr, time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(2 * time.Second)); err != nil {
		return err
	}
	body := append(binary.BigEndian.AppendUint32(nil, 3<<16), "user\x00postgres\x00database\x00postgres\x00\x00"...)
	if _, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body)+4)), body...)); err != nil {
		return err
	}
	in := bufio.NewReader(c)
	kind, err := in.ReadByte()
	if err == nil && kind != 'R' {
		text, _ := io.ReadAll(io.LimitReader(in, 200))
		if n.options.tls != nil && bytes.Contains(text, []byte("no encryption")) {
			return nil
		}
		err = fmt.Errorf("unexpected response: %c %q", kind, text)
	}
	return err
}

// configureTLS makes the server reject connections without TLS, and returns the certificate settings.
func (n *PostgresNode) configureTLS() []string {
	n.t.Helper()
	if n.options.tls.CA == "" {
		n.options.tls = NewCertificates(n.t)
	}
	method := "trust"
	if n.options.mutual {
		method = "cert"
	}
	if err := os.WriteFile(filepath.Join(n.data(), "pg_hba.conf"), []byte("hostssl all all 127.0.0.0/8 "+method+"\n"), 0o644); err != nil {
		n.t.Fatal(err)
	}
	c := n.options.tls
	return []string{
		"ssl = on", "ssl_ca_file = '" + c.CA + "'", "ssl_cert_file = '" + c.Server.Cert + "'", "ssl_key_file = '" + c.Server.Key + "'",
	}
}
