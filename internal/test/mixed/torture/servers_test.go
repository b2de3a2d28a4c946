//go:build linux

package torture

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// maxClients is the connection limit of each Redis server.
const maxClients = 400

// server is the server of one store.
type server struct {
	testserver.Process
	addr string // empty if clients do not use a proxy
	url  string // DSN without a name

	redis       *testserver.RedisNode         // nil if it is another kind
	mysql       *mysqlPair                    // nil if it is another kind
	mongo       *testserver.MongoDBReplicaSet // nil if it is another kind
	machine     *os.File                      // the emulated machine state (see testdata/machine.c); nil if unsupported
	clockOffset time.Duration                 // the offset of its clock
}

func newServer(t *testing.T, kind string) *server {
	switch kind {
	case "redis":
		return newRedis(t)
	case "mysql":
		return newMySQL(t)
	case "postgres":
		machine, env := newMachine(t)
		node := testserver.Postgres(t, testserver.PostgresConfig("fsync = on"), testserver.PostgresEnv(env...))
		return &server{Process: node, addr: node.Addr, url: node.URL() + "&", machine: machine}
	case "etcd":
		node := testserver.Etcd(t)
		return &server{Process: node, addr: node.Addr, url: "etcd://" + node.Addr + "?"}
	case "consul":
		node := testserver.Consul(t)
		return &server{Process: node, addr: node.Addr, url: "consul://" + node.Addr + "?min-ttl=1s&"}
	}
	t.Fatalf("no server of kind %q", kind)
	return nil
}

func newRedis(t *testing.T) *server {
	machine, env := newMachine(t)
	node := testserver.Redis(t, testserver.RedisEnv(env...),
		testserver.RedisConfig("appendonly yes", "appendfsync no", fmt.Sprint("maxclients ", maxClients)))
	return &server{Process: node, addr: node.Addr, url: "redis://" + node.Addr + "?", redis: node, machine: machine}
}

// newMachine returns a state file for testdata/machine.c, and the environment variables that apply
// it to a server.
func newMachine(t *testing.T) (state *os.File, env []string) {
	dir, err := os.MkdirTemp("", "quorum-machine-") // PostgreSQL runs as a user that may not enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	library := filepath.Join(dir, "machine.so")
	if out, err := exec.Command(testserver.Require(t, "cc"), "-shared", "-fPIC", "-O2", "-o", library, "testdata/machine.c").CombinedOutput(); err != nil {
		t.Fatalf("compile testdata/machine.c: %v\n%s", err, out)
	}
	state, err = os.Create(filepath.Join(dir, "state"))
	if err == nil {
		t.Cleanup(func() { _ = state.Close() })
		err = errors.Join(state.Truncate(16), os.Chmod(dir, 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
	return state, []string{"LD_PRELOAD=" + library, "MACHINE_FILE=" + state.Name()}
}

// setMachine writes one of the two numbers of a machine's state.
func (s *server) setMachine(t *testing.T, index int64, value uint64) {
	if _, err := s.machine.WriteAt(binary.NativeEndian.AppendUint64(nil, value), 8*index); err != nil {
		t.Fatal(err)
	}
}

func (s *server) setClock(t *testing.T, clockOffset time.Duration) {
	s.clockOffset = clockOffset
	s.setMachine(t, 0, uint64(clockOffset))
}

// fillDisk emulates a full disk. Redis then rejects writes, and PostgreSQL exits.
func (s *server) fillDisk(t *testing.T) {
	if s.machine == nil {
		s.alarm(t, "ACTIVATE")
		return
	}
	s.setMachine(t, 1, 1)
}

// freeDisk recovers from fillDisk as an operator would.
func (s *server) freeDisk(t *testing.T) {
	if s.machine == nil {
		s.alarm(t, "DEACTIVATE")
		return
	}
	s.setMachine(t, 1, 0)
	if s.redis == nil {
		s.Restart()
	}
}

// alarm raises or clears the alarm with which etcd rejects writes once its database has reached
// its quota.
func (s *server) alarm(t *testing.T, action string) {
	reply, err := http.Post("http://"+s.addr+"/v3/maintenance/alarm", "application/json",
		strings.NewReader(`{"action": "`+action+`", "alarm": "NOSPACE", "memberID": 1}`))
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		t.Fatalf("set the etcd alarm: %s", reply.Status)
	}
}

// dsn returns the DSN of the store behind a proxy, which may be nil.
func (s *server) dsn(proxy *testserver.Proxy, name int) string {
	if proxy == nil {
		return fmt.Sprintf("%sname=%d", s.url, name)
	}
	return fmt.Sprintf("%sname=%d", strings.Replace(s.url, s.addr, proxy.Addr, 1), name)
}

// failOver replaces a Redis server with the spare, as a replica that may lack the latest writes.
// The old server's data is lost.
func (w *cluster) failOver(position int) {
	old, spare := w.servers[position], w.spare
	spare.setClock(w.t, old.clockOffset) // the clock of a store must not jump ahead
	host, port, _ := strings.Cut(old.addr, ":")
	redisCommand(w.t, spare.addr, "replicaof", host, port)
	for end := time.Now().Add(responseLimit); !strings.Contains(fmt.Sprint(redisCommand(w.t, spare.addr, "info", "replication")), "master_link_status:up"); pause(w.t.Context(), 10*time.Millisecond) {
		if time.Now().After(end) {
			w.t.Fatal("the replica did not connect to its primary")
		}
	}
	old.Stop()
	redisCommand(w.t, spare.addr, "replicaof", "no", "one")
	w.servers[position], w.spare = spare, old
	for _, proxies := range w.proxies {
		proxies[position].Move(spare.addr)
	}
}
