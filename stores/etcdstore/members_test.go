//go:build unix

package etcdstore_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// patientLeader is for clusters that have lost a member, in which a stall of either remaining member
// that exceeds the election timeout deposes the leader.
var patientLeader = testserver.EtcdFlags("--heartbeat-interval=100", "--election-timeout=5000")

// useLock sends each kind of request once, and fails the test unless all succeed.
func useLock(t *testing.T, s quorum.Store, key string) {
	t.Helper()
	r := newRequest(key, owner())
	r.Limit = 10 * time.Second // a copy is sent after a fifth of it
	mustAcquire(t, s, r)
	mustExtend(t, s, r)
	inspector, _ := quorum.As[quorum.Inspector](s)
	if state, err := inspector.Inspect(t.Context(), r); err != nil || len(state.Holders) != 1 {
		t.Fatalf("Inspect = %+v, %v; want one holder", state, err)
	}
	mustRelease(t, s, r)
}

// The test does not run in parallel with others, because a new client has only two seconds to log in.
func TestIsolatedFollowerFailsNoRequest(t *testing.T) {
	nodes, isolate := testserver.IsolableEtcdCluster(t, 3, patientLeader, testserver.EtcdFlags("--bcrypt-cost=4"))
	follower := leaderFirst(t, nodes)[1]
	guard(t, client(t, nodes...), "worker", password)
	dsn := "etcd://worker:" + password + "@" + hostList(nodes)
	c := clientOf(t, clientv3.Config{Endpoints: endpoints(nodes), Username: "worker", Password: password})
	running := store(t, c)
	declareNew(t, running)
	useLock(t, running, "k")

	direct := client(t, follower)
	isolate(follower)
	acceptance.Await(t, "the follower to lose its leader", func() bool {
		useLock(t, running, "k") // until then, the follower accepts requests and never responds
		ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(t.Context()), time.Second)
		defer cancel()
		_, err := direct.Txn(ctx).Commit()
		return errors.Is(err, rpctypes.ErrNoLeader)
	})
	for i := range 5 {
		useLock(t, running, "k")
		useLock(t, acceptance.MustOpen(t, etcdstore.Opener(), dsn), fmt.Sprint("new client ", i))

		reader := newRequest("shared", owner())
		reader.Mode = quorum.ModeShared
		mustAcquire(t, running, reader)
		mustRelease(t, running, reader)

		ctx, stop := context.WithTimeout(t.Context(), slack)
		if err := running.Watch(ctx, reader, func(quorum.Wake) { stop() }); err != nil {
			t.Errorf("Watch: %v", err)
		}
		stop()
	}
}

// A running client has a connection to the follower, and no keepalives.
func TestFrozenFollowerFailsNoRequest(t *testing.T) {
	nodes := leaderFirst(t, testserver.EtcdCluster(t, 3, patientLeader))
	stores := make([]*etcdstore.Store, 3)
	for i := range stores {
		c := client(t, nodes...)
		stores[i] = store(t, c)
		if i == 0 {
			declareNew(t, stores[0])
		}
		useLock(t, stores[i], fmt.Sprint(i))
		usesAllMembers(t, c)
	}
	nodes[1].Stall()
	for i, s := range stores {
		for range 5 {
			useLock(t, s, fmt.Sprint(i))
		}
	}
}

// usesAllMembers waits until the client spreads its requests over all of its endpoints.
func usesAllMembers(t *testing.T, c *clientv3.Client) {
	t.Helper()
	members := map[uint64]bool{}
	await(t, slack, "a response from every member", func() bool {
		if reply, err := c.Get(t.Context(), "ping"); err == nil {
			members[reply.Header.MemberId] = true
		}
		return len(members) == len(c.Endpoints())
	})
}
