//go:build unix

package testserver

import (
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

// EtcdGRPCProxy starts etcd's gRPC proxy in front of a server, and returns its address. The proxy runs
// until the test ends.
func EtcdGRPCProxy(t testing.TB, server *EtcdNode) (addr string) {
	t.Helper()
	program, dir := Require(t, "etcd"), t.TempDir()
	p := &process{t: t, name: "etcd gRPC proxy", log: filepath.Join(dir, "proxy.log")}
	p.command = func() *exec.Cmd {
		return p.logOutput(exec.Command(program, "grpc-proxy", "start",
			"--endpoints="+server.Addr, "--listen-addr="+addr, "--advertise-client-url="+addr, "--data-dir="+dir))
	}
	p.ready = func() error {
		conn, err := net.DialTimeout("tcp", addr, time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	t.Cleanup(p.Stop)
	p.startOnFreePort(func() { addr = net.JoinHostPort(Host(), strconv.Itoa(freePort(t))) })
	return addr
}
