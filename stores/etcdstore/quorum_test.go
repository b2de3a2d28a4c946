package etcdstore_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
	"github.com/quorumlock/quorum/storetest"
)

// lockOptions holds the options that all clients share.
var lockOptions = []quorum.Option{quorum.TTL(4 * time.Second), quorum.MaxTTL(4 * time.Second)}

// combine returns a quorum of the given clusters, each a list of hosts. Each store is wrapped so that
// tests can drop, delay or duplicate its requests.
func combine(t testing.TB, addrs []string) (*quorum.CombinedStore, []*storetest.Spoiled) {
	t.Helper()
	var members []quorum.Store
	var faulty []*storetest.Spoiled
	for i, addr := range addrs {
		s, err := etcdstore.New("cluster"+strconv.Itoa(i), clientOf(t, clientv3.Config{Endpoints: strings.Split(addr, ",")}))
		if err != nil {
			t.Fatal(err)
		}
		sp := storetest.Spoil(s)
		t.Cleanup(sp.Close)
		faulty, members = append(faulty, sp), append(members, sp)
	}
	set, err := quorum.Combine(quorum.Consensus(), members...)
	if err != nil {
		t.Fatal(err)
	}
	return set, faulty
}

// locker returns a Locker on the result of combine.
func locker(t testing.TB, addrs []string) (*quorum.Locker, []*storetest.Spoiled) {
	t.Helper()
	set, faulty := combine(t, addrs)
	l, err := quorum.New(set, lockOptions...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), slack)
		defer cancel()
		_ = l.Close(ctx)
	})
	return l, faulty
}

// clusters starts and initializes three single-member clusters.
func clusters(t *testing.T) (nodes []*testserver.EtcdNode, addrs []string, l *quorum.Locker, faulty []*storetest.Spoiled) {
	t.Helper()
	for range 3 {
		n := testserver.Etcd(t)
		nodes, addrs = append(nodes, n), append(addrs, n.Addr)
	}
	l, faulty = locker(t, addrs)
	acceptance.Initialize(t, l)
	return nodes, addrs, l, faulty
}

// mixedClusters starts one cluster of three members and two of one member, and returns their host
// lists. Nine members would overload a small machine.
func mixedClusters(t *testing.T) []string {
	t.Helper()
	return []string{hostList(cluster(t)), testserver.Etcd(t).Addr, testserver.Etcd(t).Addr}
}

func take(t testing.TB, l *quorum.Locker, key string) *quorum.Lease {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	lease, err := l.Acquire(ctx, key)
	if err != nil {
		t.Fatalf("acquire %q: %v", key, err)
	}
	return lease
}

// cycle acquires and releases a lock, and returns its token.
func cycle(t *testing.T, l *quorum.Locker, key string) int64 {
	t.Helper()
	lease := take(t, l, key)
	if err := lease.Release(t.Context()); err != nil && !errors.Is(err, quorum.ErrNoQuorum) {
		t.Fatalf("release %q: %v", key, err)
	}
	return lease.Token()
}

// One of three clusters at a time is killed, frozen or wiped. Locks stay available and fencing
// tokens keep increasing.
func TestQuorumSurvivesLossOfEachCluster(t *testing.T) {
	t.Parallel()
	nodes, _, l, _ := clusters(t)
	last := int64(0)
	wantIncreasing := func(what string) {
		t.Helper()
		for range 3 {
			token := cycle(t, l, "job")
			if token <= last {
				t.Errorf("%s: token %d is out of sequence after %d", what, token, last)
			}
			last = token
		}
	}
	wantIncreasing("all up")
	nodes[0].Stop()
	wantIncreasing("one killed")
	nodes[0].Restart()
	nodes[1].Stall()
	wantIncreasing("one stalled")
	nodes[1].Resume()
	nodes[2].RestartFrom("")
	wantIncreasing("one wiped")
	await(t, 4*time.Second+2*slack, "the wiped cluster to recover from the others", func() bool {
		wantIncreasing("one quarantined")
		status, err := l.Inspect(t.Context(), "job")
		if err != nil {
			t.Fatal(err)
		}
		return status.Stores[2].Err == nil && !status.Stores[2].State.Quarantine
	})
	nodes[0].Stop()
	wantIncreasing("another killed")
}

// Requests to each cluster in turn are dropped, delayed or duplicated. Locks stay available and no
// vote is left behind.
func TestNetworkFaultsLeakNoVotes(t *testing.T) {
	t.Parallel()
	_, _, l, faulty := clusters(t)
	lost := errors.New("lost in transit")
	last := int64(0)
	for i, faults := range map[string]storetest.Fault{
		"responses are lost":      storetest.DropReply(lost),
		"responses are delayed":   storetest.LateReply(300 * time.Millisecond),
		"requests are duplicated": storetest.Double(50 * time.Millisecond),
		"requests are lost":       storetest.Fail(lost),
		"requests are delayed":    storetest.LateApply(300*time.Millisecond, lost),
		"requests hang":           storetest.Hang(),
	} {
		for _, sp := range faulty {
			sp.Set(storetest.Always(faults))
			token := cycle(t, l, "job")
			if token <= last {
				t.Errorf("%s: token %d is out of sequence after %d", i, token, last)
			}
			last = token
			sp.Set()
		}
	}
	await(t, 4*time.Second+slack, "all votes to be released", func() bool {
		status, err := l.Inspect(t.Context(), "job")
		if err != nil {
			t.Fatal(err)
		}
		left := 0
		for _, st := range status.Stores {
			left += len(st.State.Holders)
		}
		return left == 0
	})
}

// A manually deleted vote is restored while the lock is held.
func TestDeletedVoteIsRepaired(t *testing.T) {
	t.Parallel()
	_, addrs, l, _ := clusters(t)
	c := clientOf(t, clientv3.Config{Endpoints: addrs[:1]})
	lease := take(t, l, "job")
	await(t, slack, "a vote from the first cluster", func() bool { return exists(t, c, "quorum/name/job/vote") })
	if _, err := c.Delete(t.Context(), "quorum/name/job/vote"); err != nil {
		t.Fatal(err)
	}
	await(t, slack, "the vote to be repaired", func() bool { return exists(t, c, "quorum/name/job/vote") })
	if err := lease.Err(); err != nil {
		t.Errorf("the lease was lost: %v", err)
	}
}

// Ten processes repeatedly acquire one lock on three clusters.
func TestTenProcessesNeverOverlap(t *testing.T) {
	soak := acceptance.Soak{
		Processes: 10, Rounds: soak.Pick(15, 200),
		Options: append(slices.Clone(lockOptions), quorum.Backoff(2*time.Millisecond, 50*time.Millisecond)),
		Open: func(_ context.Context, addrs []string) (*quorum.CombinedStore, error) {
			set, _ := combine(t, addrs)
			return set, nil
		},
	}
	if !acceptance.Worker() {
		soak.DSNs = mixedClusters(t)
	}
	soak.Run(t)
}

// One process is killed, and another transfers its lease.
func TestTakeoverAndTransferBetweenProcesses(t *testing.T) {
	t.Parallel()
	p := acceptance.TakeOver{Options: lockOptions, Open: func(_ context.Context, addrs []string) (*quorum.CombinedStore, error) {
		set, _ := combine(t, addrs)
		return set, nil
	}}
	if !acceptance.Worker() {
		p.DSNs = mixedClusters(t)
	}
	p.Run(t)
}

// Eight processes with two waiters each queue on three clusters, and are served equally often.
func TestProcessesAreServedFairly(t *testing.T) {
	soak := acceptance.Soak{
		Processes: 8, Workers: 2, Rounds: soak.Pick(10, 20),
		Options: []quorum.Option{quorum.TTL(time.Minute), quorum.MaxTTL(time.Minute), quorum.CallLimit(15 * time.Second)},
		Open: func(_ context.Context, addrs []string) (*quorum.CombinedStore, error) {
			set, _ := combine(t, addrs)
			return set, nil
		},
	}
	if !acceptance.Worker() {
		soak.DSNs = mixedClusters(t)
	}
	turns := soak.Run(t)
	if !acceptance.Worker() {
		turns.Check(t, 16)
	}
}
