//go:build unix

package testserver

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// EtcdNode is one etcd server. It is not safe for concurrent use.
type EtcdNode struct {
	// Addr is the client address. It is stable across restarts.
	Addr string

	process
	peer, health string // addresses
	advertised   string // the address at which other members reach peer
	dir          string // etcd.log and data/
	flags        []string
}

// EtcdOption is an option for [Etcd] and [EtcdCluster].
type EtcdOption func(*EtcdNode)

// EtcdFlags adds flags, such as "--quota-backend-bytes=16777216". A later one
// replaces an earlier one of the same name.
func EtcdFlags(flags ...string) EtcdOption {
	return func(n *EtcdNode) { n.flags = append(n.flags, flags...) }
}

// EtcdDefaultTimeouts restores etcd's default election timeouts, which test servers otherwise shorten.
func EtcdDefaultTimeouts(n *EtcdNode) {
	EtcdFlags("--heartbeat-interval=100", "--election-timeout=1000")(n)
}

// EtcdTLS makes the server accept only TLS, with the given PEM files. Clients need a
// certificate from the same authority.
func EtcdTLS(ca, cert, key string) EtcdOption {
	return EtcdFlags("--client-cert-auth", "--trusted-ca-file="+ca, "--cert-file="+cert, "--key-file="+key)
}

// Etcd starts a single-member cluster that runs until the test ends. The minimum lease TTL is 1 s.
// The test fails if the server is missing or does not start.
func Etcd(t testing.TB, options ...EtcdOption) *EtcdNode {
	t.Helper()
	// A short election timeout is safe because the only member wins every election.
	return etcd(t, 1, append([]EtcdOption{EtcdFlags("--heartbeat-interval=40", "--election-timeout=400")}, options...))[0]
}

// EtcdCluster starts one cluster of several members.
func EtcdCluster(t testing.TB, members int, options ...EtcdOption) []*EtcdNode {
	t.Helper()
	return etcd(t, members, append([]EtcdOption{EtcdFlags("--heartbeat-interval=50", "--election-timeout=500")}, options...))
}

// etcd starts a cluster, and retries with other ports if one is already in use.
func etcd(t testing.TB, members int, options []EtcdOption) []*EtcdNode {
	t.Helper()
	program := Require(t, "etcd")
	var err error
	for range 5 {
		nodes := make([]*EtcdNode, members)
		for i := range nodes {
			nodes[i] = newEtcd(t, program, options)
		}
		if err = startEtcd(nodes); err == nil {
			return nodes
		}
		inUse := false
		for _, n := range nodes {
			n.end(syscall.SIGKILL)
			inUse = inUse || strings.Contains(n.tail(), "address already in use")
		}
		if !inUse {
			break
		}
	}
	t.Fatal(err)
	return nil
}

func newEtcd(t testing.TB, program string, options []EtcdOption) *EtcdNode {
	t.Helper()
	n := &EtcdNode{dir: t.TempDir()}
	for _, addr := range []*string{&n.Addr, &n.peer, &n.health} {
		*addr = net.JoinHostPort(Host(), strconv.Itoa(freePort(t)))
	}
	n.advertised = n.peer
	for _, option := range options {
		option(n)
	}
	n.process = process{
		t: t, name: "etcd on " + n.Addr, log: filepath.Join(n.dir, "etcd.log"),
		command: func() *exec.Cmd { return exec.Command(program, n.flags...) },
		ready:   n.checkReady,
	}
	t.Cleanup(func() { n.end(syscall.SIGKILL) })
	return n
}

// startEtcd starts the members concurrently, because none becomes ready until a majority is running.
func startEtcd(nodes []*EtcdNode) error {
	var peers []string
	for _, n := range nodes {
		peers = append(peers, n.peer+"=http://"+n.advertised)
	}
	for _, n := range nodes {
		scheme := "http://"
		if strings.Contains(strings.Join(n.flags, " "), "--cert-file") {
			scheme = "https://"
		}
		n.flags = append([]string{
			"--name=" + n.peer, "--data-dir=" + filepath.Join(n.dir, "data"),
			"--initial-cluster=" + strings.Join(peers, ","), "--initial-cluster-token=" + nodes[0].peer,
			"--listen-peer-urls=http://" + n.peer, "--initial-advertise-peer-urls=http://" + n.advertised,
			"--listen-client-urls=" + scheme + n.Addr, "--advertise-client-urls=" + scheme + n.Addr,
			"--listen-metrics-urls=http://" + n.health,
			"--log-outputs=" + n.log, "--log-level=error", "--unsafe-no-fsync",
		}, n.flags...)
	}
	if len(nodes) == 1 {
		return nodes[0].start()
	}
	errs := make(chan error)
	for _, n := range nodes {
		go func() { errs <- n.start() }() // ends when the member is ready, exits or times out
	}
	var all []error
	for range nodes {
		all = append(all, <-errs)
	}
	return errors.Join(all...)
}

// checkReady returns nil when the server can serve a linearizable read.
func (n *EtcdNode) checkReady() error {
	client := http.Client{Timeout: time.Second}
	defer client.CloseIdleConnections()
	reply, err := client.Get("http://" + n.health + "/health")
	if err != nil {
		return err
	}
	_ = reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return fmt.Errorf("health check failed: %s", reply.Status)
	}
	return nil
}

// CopyDisk kills the server, copies its data directory, for
// [EtcdNode.RestartFrom], and starts it again.
func (n *EtcdNode) CopyDisk() (disk string) {
	n.t.Helper()
	n.end(syscall.SIGKILL)
	disk = n.t.TempDir()
	if err := os.CopyFS(disk, os.DirFS(filepath.Join(n.dir, "data"))); err != nil {
		n.t.Fatal(err)
	}
	n.Restart()
	return disk
}

// RestartFrom kills the server and restarts it from a copy of its data, as when a backup is
// restored. If disk is "", the server starts empty.
func (n *EtcdNode) RestartFrom(disk string) {
	n.t.Helper()
	n.end(syscall.SIGKILL)
	data := filepath.Join(n.dir, "data")
	err := os.RemoveAll(data)
	if disk != "" {
		err = errors.Join(err, os.CopyFS(data, os.DirFS(disk)))
	}
	if err != nil {
		n.t.Fatal(err)
	}
	n.Restart()
}
