//go:build unix

package testserver

import (
	"net"
	"strings"
	"testing"
	"time"
)

// query returns the content of a bulk string reply, or the first line of any other reply.
func query(t *testing.T, n *RedisNode, line string) string {
	t.Helper()
	reply, err := n.query(line)
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return reply
}

func TestRedisPersistsNothingByDefault(t *testing.T) {
	n := Redis(t)
	if got := query(t, n, "SET a b"); got != "+OK" {
		t.Fatalf("SET returned %q", got)
	}
	n.Stop()
	if _, err := n.query("PING"); err == nil {
		t.Fatal("a stopped server responded")
	}
	before := n.Addr
	n.Restart()
	if n.Addr != before {
		t.Errorf("address moved from %s to %s", before, n.Addr)
	}
	if got := query(t, n, "EXISTS a"); got != ":0" {
		t.Errorf("EXISTS after kill -9 returned %q, want :0", got)
	}
}

func TestRedisRestartsWithOrWithoutData(t *testing.T) {
	n := Redis(t, RedisConfig("appendonly yes", "appendfsync always"))
	query(t, n, "SET a b")
	n.Stop()
	n.Restart()
	if got := query(t, n, "EXISTS a"); got != ":1" {
		t.Errorf("EXISTS after a restart with AOF returned %q, want :1", got)
	}
	n.RestartEmpty()
	if got := query(t, n, "EXISTS a"); got != ":0" {
		t.Errorf("EXISTS after an empty restart returned %q, want :0", got)
	}
}

func TestRedisTerminateSaves(t *testing.T) {
	n := Redis(t, RedisConfig("save 3600 1"))
	query(t, n, "SET a b")
	n.Terminate()
	n.Restart()
	if got := query(t, n, "EXISTS a"); got != ":1" {
		t.Errorf("EXISTS after SIGTERM returned %q, want :1", got)
	}
}

func TestRedisStalls(t *testing.T) {
	n := Redis(t)
	n.Stall()
	if reply, err := n.queryWithin(time.Second, "PING"); err == nil {
		t.Fatalf("a stalled server responded with %q", reply)
	}
	n.Resume()
	if got := query(t, n, "PING"); got != "+PONG" {
		t.Errorf("PING returned %q", got)
	}
	n.Stall() // a stalled server must not hold up the cleanup
}

func TestRedisWithPasswordIsReady(t *testing.T) {
	n := Redis(t, RedisConfig("requirepass secret"))
	if got := query(t, n, "GET a"); !strings.HasPrefix(got, "-NOAUTH") {
		t.Errorf("GET without a password returned %q", got)
	}
}

func TestRedisReplicaAndSentinel(t *testing.T) {
	primary := Redis(t)
	replica := Redis(t, ReplicaOf(primary))
	sentinel := Redis(t, Sentinel("main", primary, 1, 5*time.Second))
	if got := query(t, replica, "SET a b"); !strings.HasPrefix(got, "-READONLY") {
		t.Errorf("SET on a replica returned %q", got)
	}
	if got := query(t, sentinel, "SENTINEL CKQUORUM main"); !strings.HasPrefix(got, "+OK") {
		t.Errorf("SENTINEL CKQUORUM returned %q", got)
	}
}

func TestStartFailureShowsTheLog(t *testing.T) {
	n := Redis(t)
	n.Stop()
	taken, err := net.Listen("tcp", n.Addr) // a listener that never responds
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	err = n.start()
	if err == nil || !strings.Contains(err.Error(), "Address already in use") {
		t.Errorf("start on a taken port: %v", err)
	}
}

func TestRedisClusterServesAllSlots(t *testing.T) {
	nodes := RedisCluster(t, 3, 1)
	if len(nodes) != 6 {
		t.Fatalf("%d nodes, want 3 primaries and 3 replicas", len(nodes))
	}
	for i, node := range nodes {
		info := node.mustQuery("INFO replication")
		want := "role:master"
		if i%2 == 1 {
			want = "role:slave"
		}
		if !strings.Contains(info, want) {
			t.Errorf("node %d: %s", i, info)
		}
	}
}
