//go:build linux

package mixed

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// holdTTL is longer than a server restart takes.
const holdTTL = 2 * time.Minute

// TestHolderSurvivesServerFaults renews a lock through leader changes and restarts without data loss.
// The lock must never be lost or granted to a contender. The test takes a few seconds unless a
// duration is set, such as QUORUM_HOLD=10m.
func TestHolderSurvivesServerFaults(t *testing.T) {
	t.Parallel()
	duration := soak.Pick(12*time.Second, 10*time.Minute)
	if text := os.Getenv("QUORUM_HOLD"); text != "" {
		var err error
		if duration, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	for _, row := range []struct {
		kind string
		make func(t *testing.T) (dsns []string, injectFault func(i int))
	}{
		{"etcd", etcdFaults}, {"consul", consulFaults}, {"postgres", postgresFaults}, {"redis", redisFaults},
	} {
		t.Run(row.kind, func(t *testing.T) {
			t.Parallel() // they mostly wait
			dsns, injectFault := row.make(t)
			hold(t, dsns, injectFault, duration)
		})
	}
}

// hold holds a lock for the whole test, despite contenders and faults.
func hold(t *testing.T, dsns []string, injectFault func(i int), duration time.Duration) {
	open := func(label string) *quorum.Locker {
		t.Helper()
		set, err := quorum.Open(t.Context(), dsns, openers...)
		if err != nil {
			t.Fatal(err)
		}
		l, err := quorum.New(set, quorum.TTL(holdTTL), quorum.MaxTTL(holdTTL), quorum.RenewEvery(time.Second),
			quorum.CallLimit(5*time.Second), quorum.ReleaseLimit(time.Minute), quorum.Label(label))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close(context.Background()) })
		return l
	}
	holder, contender := open("holder"), open("contender")
	acceptance.Initialize(t, holder)
	lease := acceptance.Acquire(t, holder, "job")
	faults, tries, held := 0, 0, 0
	for end := time.Now().Add(duration); time.Now().Before(end); {
		injectFault(faults)
		faults++
		for range 4 {
			tries++
			got, err := contender.TryAcquire(t.Context(), "job")
			if err == nil {
				t.Fatalf("after %d faults, a contender acquired token %d while %d is held", faults, got.Token(), lease.Token())
			}
			if errors.Is(err, quorum.ErrHeld) {
				held++
			}
			if err := lease.Err(); err != nil {
				t.Fatalf("after %d faults: %v", faults, err)
			}
			select {
			case <-lease.Context().Done():
			case <-time.After(500 * time.Millisecond):
			}
		}
	}
	t.Logf("held the lock for %v through %d faults; %d attempts by a contender, of which %d returned ErrHeld", duration, faults, tries, held)
	acceptance.Held(t, contender, "job", "after the faults")
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// etcdFaults kills and restarts the leader of a three-node cluster.
func etcdFaults(t *testing.T) ([]string, func(int)) {
	nodes := testserver.EtcdCluster(t, 3)
	hosts := nodes[0].Addr + "," + nodes[1].Addr + "," + nodes[2].Addr
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{nodes[0].Addr, nodes[1].Addr, nodes[2].Addr}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	var down *testserver.EtcdNode
	return []string{"etcd://" + hosts + "?name=etcd"}, func(int) {
		if down != nil {
			down.Restart()
			down = nil
			return
		}
		for _, n := range nodes {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			status, err := c.Status(ctx, n.Addr)
			cancel()
			if err == nil && status.Leader == status.Header.MemberId {
				n.Stop()
				down = n
				return
			}
		}
	}
}

// consulFaults kills a server and restarts it with its data.
func consulFaults(t *testing.T) ([]string, func(int)) {
	node := testserver.Consul(t)
	return []string{"consul://" + node.Addr + "?name=consul&min-ttl=1s"}, func(int) {
		node.Stop()
		node.Restart()
	}
}

// postgresFaults kills a server and restarts it with its data.
func postgresFaults(t *testing.T) ([]string, func(int)) {
	node := testserver.Postgres(t, testserver.PostgresConfig("fsync = on"))
	return []string{node.URL() + "&name=postgres"}, func(int) {
		node.Stop()
		node.Restart()
	}
}

// redisFaults pauses each of three servers in turn. It does not restart them, because a restarted
// Redis may have lost a lock and is quarantined for MaxTTL.
func redisFaults(t *testing.T) ([]string, func(int)) {
	var nodes []*testserver.RedisNode
	var dsns []string
	for _, name := range []string{"a", "b", "c"} {
		n := testserver.Redis(t)
		nodes, dsns = append(nodes, n), append(dsns, "redis://"+n.Addr+"?name="+name)
	}
	stalled := -1
	return dsns, func(i int) {
		if stalled >= 0 {
			nodes[stalled].Resume()
			stalled = -1
			return
		}
		stalled = i / 2 % len(nodes)
		nodes[stalled].Stall()
	}
}
