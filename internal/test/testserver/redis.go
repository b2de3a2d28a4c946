//go:build unix

package testserver

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// RedisNode is one redis-server. It is not safe for concurrent use.
type RedisNode struct {
	// Addr is the server's host and port. It is stable across restarts.
	Addr string
	// TLSAddr is the TLS address if [RedisTLS] is set.
	TLSAddr string

	process
	port    int
	dir     string // redis.conf, redis.log and data/
	options redisOptions
}

type redisOptions struct {
	config   []string
	env      []string
	sentinel bool
	tls      *Certificates
	mutual   bool
}

// discardsAOF reports whether the node writes an append-only file that is deleted before each start.
// Clients then accept it for lock values, although it loses its data like a server whose disk is replaced.
func (o *redisOptions) discardsAOF() bool {
	return !o.sentinel && !slices.ContainsFunc(o.config, func(line string) bool {
		return strings.HasPrefix(line, "appendonly ") || strings.HasPrefix(line, "save ")
	})
}

// RedisOption is an option for [Redis].
type RedisOption func(*redisOptions)

// RedisConfig adds lines of redis.conf, such as "appendonly yes", "appendfsync
// always", "requirepass secret" or "maxmemory 2mb". Unless the lines
// set appendonly or save, a node restarts empty; see [redisOptions.discardsAOF].
func RedisConfig(lines ...string) RedisOption {
	return func(o *redisOptions) { o.config = append(o.config, lines...) }
}

// RedisEnv adds environment variables in the form "NAME=value".
func RedisEnv(vars ...string) RedisOption {
	return func(o *redisOptions) { o.env = append(o.env, vars...) }
}

// RedisTLS adds a TLS port with a certificate that clients do not trust.
func RedisTLS() RedisOption { return func(o *redisOptions) { o.tls = &Certificates{} } }

// RedisMutualTLS adds a TLS port that requires a client certificate.
func RedisMutualTLS(c *Certificates) RedisOption {
	return func(o *redisOptions) { o.tls, o.mutual = c, true }
}

// ReplicaOf makes the node a replica of primary.
func ReplicaOf(primary *RedisNode) RedisOption {
	return RedisConfig(fmt.Sprintf("replicaof %s %d", Host(), primary.port), "replica-announce-ip "+Host())
}

// Sentinel makes the node a Sentinel that monitors primary under the given name. A failover starts
// when quorum Sentinels have had no response for downAfter.
func Sentinel(name string, primary *RedisNode, quorum int, downAfter time.Duration) RedisOption {
	return SentinelAt(name, primary.Addr, quorum, downAfter)
}

// SentinelAt is like [Sentinel] for a primary at an address, such as that of a [Proxy].
func SentinelAt(name, addr string, quorum int, downAfter time.Duration) RedisOption {
	host, port, _ := net.SplitHostPort(addr)
	return func(o *redisOptions) {
		o.sentinel = true
		o.config = append(o.config,
			fmt.Sprintf("sentinel monitor %s %s %s %d", name, host, port, quorum),
			fmt.Sprintf("sentinel down-after-milliseconds %s %d", name, downAfter.Milliseconds()))
	}
}

// Redis starts a server that runs until the test ends. The test fails if the server is missing or
// does not start.
func Redis(t testing.TB, options ...RedisOption) *RedisNode {
	t.Helper()
	program := Require(t, "redis")
	n := &RedisNode{dir: t.TempDir()}
	for _, option := range options {
		option(&n.options)
	}
	if c := n.options.tls; c != nil && c.CA == "" {
		n.options.tls = NewCertificates(t)
	}
	conf := filepath.Join(n.dir, "redis.conf")
	n.process = process{
		t: t, name: "redis-server", log: filepath.Join(n.dir, "redis.log"),
		command: func() *exec.Cmd {
			if n.options.discardsAOF() {
				for _, name := range []string{"appendonlydir", "appendonly.aof"} { // the latter before Redis 7
					if err := os.RemoveAll(filepath.Join(n.dir, "data", name)); err != nil {
						t.Errorf("discard the append-only file: %v", err)
					}
				}
			}
			cmd := exec.Command(program, conf)
			if n.options.sentinel {
				cmd.Args = append(cmd.Args, "--sentinel")
			}
			cmd.Env = append(os.Environ(), n.options.env...)
			return cmd
		},
		ready: n.ping,
	}
	t.Cleanup(func() { n.end(syscall.SIGKILL) })
	n.startOnFreePort(func() {
		n.port = freeRedisPort(t)
		n.Addr = net.JoinHostPort(Host(), strconv.Itoa(n.port))
		n.name = "redis-server on " + n.Addr
		if n.options.tls != nil {
			n.TLSAddr = net.JoinHostPort(Host(), strconv.Itoa(freeRedisPort(t)))
		}
		n.reset()
	})
	return n
}

// RedisMajor returns the major version of the Redis or Valkey server that [Redis] starts.
func RedisMajor(t testing.TB) int {
	t.Helper()
	Integration(t)
	major, err := redisMajor()
	if err != nil {
		t.Fatalf("read the Redis version: %v", err)
	}
	return major
}

var redisMajor = sync.OnceValues(func() (int, error) {
	program, err := Find("redis")
	if err != nil {
		return 0, err
	}
	out, err := exec.Command(program, "--version").Output()
	if err != nil {
		return 0, err
	}
	_, version, _ := strings.Cut(string(out), " v=")
	major, _, _ := strings.Cut(version, ".")
	return strconv.Atoi(major)
})

// Terminate stops the server with SIGTERM, so that it persists its data if it is
// configured to.
func (n *RedisNode) Terminate() {
	n.t.Helper()
	n.end(syscall.SIGTERM)
}

// RestartEmpty kills the server if it is running, and starts it at the same address without data.
func (n *RedisNode) RestartEmpty() {
	n.t.Helper()
	n.end(syscall.SIGKILL)
	n.reset()
	if err := n.start(); err != nil {
		n.t.Fatal(err)
	}
}

// CopyDisk copies the server's data directory, for [RedisNode.RestartFrom].
func (n *RedisNode) CopyDisk() (disk string) {
	n.t.Helper()
	disk = n.t.TempDir()
	if err := os.CopyFS(disk, os.DirFS(filepath.Join(n.dir, "data"))); err != nil {
		n.t.Fatal(err)
	}
	return disk
}

// RestartFrom kills the server and restarts it from a copy of its data. Writes acknowledged since
// the copy are lost, as after a power failure.
func (n *RedisNode) RestartFrom(disk string) {
	n.t.Helper()
	n.end(syscall.SIGKILL)
	n.reset()
	if err := os.CopyFS(filepath.Join(n.dir, "data"), os.DirFS(disk)); err != nil {
		n.t.Fatal(err)
	}
	if err := n.start(); err != nil {
		n.t.Fatal(err)
	}
}

// reset writes the configuration and empties the data. The configuration is a
// file, since a sentinel keeps its state in it, and a password in the arguments
// would be readable in the list of processes.
func (n *RedisNode) reset() {
	n.t.Helper()
	data := filepath.Join(n.dir, "data")
	lines := []string{
		"bind " + Host(),
		"port " + strconv.Itoa(n.port),
		"dir " + strconv.Quote(data),
		"logfile " + strconv.Quote(n.log),
	}
	if !n.options.sentinel {
		lines = append(lines, `save ""`)
		if n.options.discardsAOF() {
			lines = append(lines, "appendonly yes", "appendfsync no")
		}
		if RedisMajor(n.t) >= 7 { // earlier versions always allow DEBUG
			lines = append(lines, "enable-debug-command local")
		}
	}
	if c := n.options.tls; c != nil {
		_, port, _ := net.SplitHostPort(n.TLSAddr)
		auth := map[bool]string{true: "yes", false: "no"}[n.options.mutual]
		lines = append(lines, "tls-port "+port, "tls-auth-clients "+auth, "tls-ca-cert-file "+strconv.Quote(c.CA),
			"tls-cert-file "+strconv.Quote(c.Server.Cert), "tls-key-file "+strconv.Quote(c.Server.Key))
	}
	text := strings.Join(append(lines, n.options.config...), "\n") + "\n"
	err := errors.Join(os.RemoveAll(data), os.Mkdir(data, 0o700),
		os.WriteFile(filepath.Join(n.dir, "redis.conf"), []byte(text), 0o600))
	if err != nil {
		n.t.Fatalf("prepare the Redis directory: %v", err)
	}
}

// ping returns nil when the server is ready. A NOAUTH reply counts as ready.
func (n *RedisNode) ping() error {
	reply, err := n.queryWithin(time.Second, "PING")
	if err != nil {
		return err
	}
	if reply != "+PONG" && !strings.HasPrefix(reply, "-NOAUTH") {
		return fmt.Errorf("PING returned %q", reply)
	}
	return nil
}

// query sends an inline command on a new connection. It returns the content of a bulk string reply,
// or the first line of any other reply.
func (n *RedisNode) query(line string) (string, error) { return n.queryWithin(stopLimit, line) }

func (n *RedisNode) queryWithin(timeout time.Duration, line string) (string, error) {
	conn, err := net.DialTimeout("tcp", n.Addr, timeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return "", err
	}
	if _, err := conn.Write([]byte(line + "\r\n")); err != nil {
		return "", err
	}
	reader := bufio.NewReader(conn)
	reply, err := reader.ReadString('\n')
	var size int
	if n, _ := fmt.Sscanf(reply, "$%d", &size); n == 1 && size >= 0 {
		text := make([]byte, size)
		_, err = io.ReadFull(reader, text)
		reply = string(text)
	}
	return strings.TrimSpace(reply), err
}

const slots = 16384 // hash slots in a Redis Cluster

// maxClusterPort leaves room for the cluster bus, which listens 10000 above the client port.
// Redis 6.2 has no setting to move it.
const maxClusterPort = 65535 - 10000

// freeRedisPort returns a port that also works for a cluster, which any node can be configured to
// join. With tls-cluster, the bus follows the TLS port.
func freeRedisPort(t testing.TB) int {
	for {
		if port := freePort(t); port <= maxClusterPort {
			return port
		}
	}
}

// RedisCluster starts a Redis Cluster of n primaries with the given number of replicas each, and
// returns once every node reports that all slots are served. In the result, each primary precedes
// its replicas. Failover takes a few seconds.
func RedisCluster(t testing.TB, n, replicas int, options ...RedisOption) []*RedisNode {
	t.Helper()
	group := 1 + replicas
	nodeTimeout := 1000 // milliseconds
	if replicas == 0 {
		nodeTimeout = 15000 // no failover is possible, and a slow node must not take down the cluster
	}
	var all []*RedisNode
	member := func(o *redisOptions) {
		o.config = append(o.config, "cluster-enabled yes", "cluster-announce-ip "+Host(),
			fmt.Sprintf("cluster-node-timeout %d", nodeTimeout), "repl-diskless-sync-delay 0")
	}
	for range n * group {
		all = append(all, Redis(t, append([]RedisOption{member}, options...)...))
	}
	for i := range n {
		all[i*group].addSlots(i*slots/n, (i+1)*slots/n)
	}
	for i, node := range all {
		node.mustQuery(fmt.Sprintf("CLUSTER SET-CONFIG-EPOCH %d", i+1))
	}
	for _, node := range all[1:] {
		all[0].mustQuery(fmt.Sprintf("CLUSTER MEET %s %d", Host(), node.port))
	}
	for i, node := range all {
		if of := all[i-i%group]; of != node {
			order := "CLUSTER REPLICATE " + of.mustQuery("CLUSTER MYID")
			node.poll(order, func(reply string) bool { return reply == "+OK" })
			node.poll("INFO replication", func(reply string) bool { return strings.Contains(reply, "master_link_status:up") })
		}
	}
	for _, node := range all {
		node.poll("CLUSTER INFO", func(reply string) bool {
			return strings.Contains(reply, "cluster_state:ok") &&
				strings.Contains(reply, fmt.Sprintf("cluster_known_nodes:%d", len(all)))
		})
	}
	return all
}

// addSlots assigns the slots in [from, to) to the node. Redis 6.2 has no ADDSLOTSRANGE.
func (n *RedisNode) addSlots(from, to int) {
	n.t.Helper()
	const batch = 8192 // an inline command is limited to 64 KiB
	for ; from < to; from += batch {
		line := []byte("CLUSTER ADDSLOTS")
		for slot := from; slot < min(from+batch, to); slot++ {
			line = fmt.Appendf(line, " %d", slot)
		}
		n.mustQuery(string(line))
	}
}

// mustQuery sends an inline command and fails the test on an error.
func (n *RedisNode) mustQuery(line string) string {
	n.t.Helper()
	reply, err := n.query(line)
	if err != nil || strings.HasPrefix(reply, "-") {
		n.t.Fatalf("%s: %s returned %q (%v)", n.name, line, reply, err)
	}
	return reply
}

// poll repeats an inline command until good accepts the reply.
func (n *RedisNode) poll(line string, good func(reply string) bool) {
	n.t.Helper()
	var reply string
	var err error
	for end := time.Now().Add(startLimit); time.Now().Before(end); <-time.After(pollEvery) {
		if reply, err = n.query(line); err == nil && good(reply) {
			return
		}
	}
	n.t.Fatalf("%s: %s still returns %q (%v) after %v", n.name, line, reply, err, startLimit)
}
