//go:build unix

package testserver

import (
	"fmt"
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

// PgBouncer starts a pgbouncer in transaction mode in front of a server, with a
// pool of size connections, and returns its URL. It lives until the test ends.
func PgBouncer(t testing.TB, node *PostgresNode, size int) (url string) {
	t.Helper()
	return startPgBouncer(t, node, "transaction", size)
}

// SessionPgBouncer is like [PgBouncer], but uses session mode, which delivers notifications.
func SessionPgBouncer(t testing.TB, node *PostgresNode, size int) (url string) {
	t.Helper()
	return startPgBouncer(t, node, "session", size)
}

func startPgBouncer(t testing.TB, node *PostgresNode, mode string, size int) (url string) {
	t.Helper()
	program := Require(t, "pgbouncer")
	dir := serverDir(t)
	config := filepath.Join(dir, "pgbouncer.ini")
	var addr string
	p := process{
		t: t, name: "pgbouncer", log: filepath.Join(dir, "pgbouncer.log"),
		command: func() *exec.Cmd { return exec.Command(program, "-q", config) },
		prepare: asServerUser,
		ready: func() error {
			c, err := net.DialTimeout("tcp", addr, time.Second)
			if err == nil {
				_ = c.Close()
			}
			return err
		},
	}
	t.Cleanup(func() { p.end(syscall.SIGKILL) })
	var err error
	for range 5 { // another process may take the port first
		port := freePort(t)
		addr = net.JoinHostPort(Host(), strconv.Itoa(port))
		text := fmt.Sprintf("[databases]\npostgres = host=%s port=%d user=postgres\n[pgbouncer]\n"+
			"listen_addr = %s\nlisten_port = %d\nunix_socket_dir =\nauth_type = any\npool_mode = %s\n"+
			"default_pool_size = %d\nmax_client_conn = 500\nlogfile = %s\npidfile =\n", Host(), node.port, Host(), port, mode, size, p.log)
		if err = os.WriteFile(config, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if err = p.start(); err == nil {
			return "postgres://postgres@" + addr + "/postgres?sslmode=disable"
		}
		if !strings.Contains(p.tail(), "in use") {
			break
		}
	}
	t.Fatal(err)
	return ""
}
