//go:build linux

package redisstore_test

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

var immediateSync = testserver.RedisConfig("repl-diskless-sync-delay 0")

func follow(t *testing.T, replica *testserver.RedisNode, primaryAddr string) {
	t.Helper()
	host, port, _ := net.SplitHostPort(primaryAddr)
	mustDo(t, client(t, replica.Addr), "replicaof", host, port)
}

// awaitReplicas waits until n replicas acknowledge a write. One that has just connected may be online without doing so.
func awaitReplicas(t *testing.T, primary *testserver.RedisNode, n int) {
	t.Helper()
	c := client(t, primary.Addr)
	await(t, "the replicas to connect", func() bool {
		pipe := c.Pipeline()
		pipe.Publish(t.Context(), "replicated", "")
		acks := pipe.Do(t.Context(), "wait", n, 100)
		_, _ = pipe.Exec(t.Context())
		return acks.Val() == int64(n)
	})
}

// addReplicas gives a primary its first n replicas.
func addReplicas(t *testing.T, primary *testserver.RedisNode, n int) (replicas []*testserver.RedisNode) {
	t.Helper()
	mustDo(t, client(t, primary.Addr), "config", "set", "repl-diskless-sync-delay", 0)
	for range n {
		replicas = append(replicas, testserver.Redis(t, immediateSync, testserver.ReplicaOf(primary)))
	}
	awaitReplicas(t, primary, n)
	return replicas
}

// sentinelDSN starts a Sentinel that begins no failover by itself.
func sentinelDSN(t *testing.T, primary *testserver.RedisNode) string {
	t.Helper()
	return "redis+sentinel://" + testserver.Redis(t, testserver.Sentinel("main", primary, 2, time.Minute)).Addr + "/main"
}

func failoverClient(t *testing.T, addr, master string) *redis.Client {
	c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: master, SentinelAddrs: []string{addr}})
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// splitDeployment has a primary and two replicas, and a Sentinel on each side of a partition. The Sentinels use
// different master names, so that they ignore each other. ACLs keep each from reconfiguring the other side.
type splitDeployment struct {
	link            *testserver.Proxy // from the far side to the primary
	promoted, other *testserver.RedisNode
	near, far       string // the addresses of the Sentinels, whose master names and users are "near" and "far"
}

func newSplitDeployment(t *testing.T, otherIsNear bool) splitDeployment {
	t.Helper()
	users := testserver.RedisConfig("user near on nopass ~* &* +@all -slaveof -replicaof", "user far on nopass ~* &* +@all",
		"replica-announce-ip "+testserver.Host())
	primary := testserver.Redis(t, immediateSync, users)
	d := splitDeployment{
		link:     testserver.NewProxy(t, primary.Addr),
		promoted: testserver.Redis(t, immediateSync, users),
		other:    testserver.Redis(t, users, testserver.RedisConfig("replica-priority 0")),
	}
	follow(t, d.promoted, d.link.Addr)
	if otherIsNear {
		mustDo(t, client(t, d.other.Addr), "acl", "setuser", "far", "-@all")
		follow(t, d.other, primary.Addr)
	} else {
		follow(t, d.other, d.link.Addr)
	}
	awaitReplicas(t, primary, 2)
	sentinel := func(side, primaryAddr string) string {
		return testserver.Redis(t, testserver.SentinelAt(side, primaryAddr, 2, time.Minute),
			testserver.RedisConfig("sentinel auth-user "+side+" "+side, "sentinel auth-pass "+side+" unused")).Addr
	}
	d.near, d.far = sentinel("near", primary.Addr), sentinel("far", d.link.Addr)
	await(t, "the Sentinel to discover the replicas", func() bool {
		return contains(client(t, d.far).Info(t.Context(), "sentinel").Val(), "slaves=2")
	})
	return d
}

// partition cuts the primary off and returns once the far Sentinel has promoted a replica.
func (d splitDeployment) partition(t *testing.T) {
	t.Helper()
	d.link.Silence()
	c := redis.NewSentinelClient(&redis.Options{Addr: d.far})
	defer c.Close()
	await(t, "the failover to start", func() bool { return c.Failover(t.Context(), "far").Err() == nil })
	await(t, "the promotion", func() bool {
		return strings.Join(c.GetMasterAddrByName(t.Context(), "far").Val(), ":") == d.promoted.Addr
	})
}

func TestPartitionedSentinelDeploymentHasOneHolder(t *testing.T) {
	t.Parallel()
	const ttl = 2 * time.Second
	type opener func(t *testing.T, addr, master string) quorum.Store
	dsn := func(t *testing.T, addr, master string) quorum.Store {
		return fromDSN(t, "redis+sentinel://"+addr+"/"+master+"?name=a")
	}
	own := func(t *testing.T, addr, master string) quorum.Store { return store(t, failoverClient(t, addr, master)) }
	for name, tc := range map[string]struct {
		open         opener
		keepsReplica bool
	}{
		"DSN client":                        {open: dsn},
		"user client":                       {open: own},
		"the old primary keeps one replica": {open: dsn, keepsReplica: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newSplitDeployment(t, tc.keepsReplica)
			locker := func(addr, master string) *quorum.Locker {
				return acceptance.Locker(t, tc.open(t, addr, master), quorum.TTL(ttl), quorum.MaxTTL(ttl), quorum.CallLimit(ttl/2))
			}
			near := locker(d.near, "near")
			acceptance.Initialize(t, near)
			first, err := near.Acquire(t.Context(), "job", quorum.Wait(time.Minute))
			if err != nil {
				t.Fatal(err)
			}
			d.partition(t)
			far := locker(d.far, "far")
			if tc.keepsReplica {
				// The holder can still renew, so this time must not count toward the new primary's quarantine.
				if _, err := far.Acquire(t.Context(), "job", quorum.Wait(ttl*3/2)); err == nil {
					t.Fatal("a primary without a replica granted the lock")
				}
				follow(t, d.other, d.promoted.Addr)
			}
			if _, err := far.Acquire(t.Context(), "job", quorum.Wait(time.Minute)); err != nil {
				t.Fatalf("no lock from the new primary: %v", err)
			}
			if left := first.Remaining(); left > 0 {
				t.Errorf("two holders: the first lease is valid for another %v", left)
			}
		})
	}
}

func TestSentinelPrimaryCountsNoUnacknowledgedVote(t *testing.T) {
	t.Parallel()
	primary := testserver.Redis(t)
	replica := addReplicas(t, primary, 1)[0]
	addr := testserver.Redis(t, testserver.Sentinel("main", primary, 2, time.Minute)).Addr
	universal := redis.NewUniversalClient(&redis.UniversalOptions{MasterName: "main", Addrs: []string{addr}})
	defer universal.Close()
	pipeliner, err := failoverClient(t, addr, "main").AutoPipeline()
	if err != nil {
		t.Fatal(err)
	}
	stores := map[string]*redisstore.Store{
		"DSN":             fromDSN(t, "redis+sentinel://"+addr+"/main"),
		"FailoverClient":  store(t, failoverClient(t, addr, "main")),
		"UniversalClient": store(t, universal),
		"AutoPipeliner":   store(t, pipeliner),
		"custom wrapper":  store(t, struct{ redis.UniversalClient }{universal}),
	}
	declareNew(t, stores["DSN"])
	holder := owner()
	reader := func(key string) quorum.Request {
		r := request(key, holder)
		r.Mode = quorum.ModeShared
		return r
	}
	tokens := map[string]int64{}
	for name, s := range stores {
		tokens[name] = mustAcquire(t, s, request(name+" held", holder)).Token
		mustAcquire(t, s, reader(name+" read"))
		mustAcquire(t, s, reader(name+" converted"))
	}
	replica.Stall()
	var all sync.WaitGroup
	for name, s := range stores {
		check := func(what string, vote func(context.Context, quorum.Request) (quorum.Grant, error), r quorum.Request) {
			all.Go(func() { // concurrently, so that requests also share pipelines and batches
				if _, err := vote(t.Context(), r); quorum.OutcomeOf(err) != quorum.OutcomeUnknown {
					t.Errorf("%s: %s = %v, want an unknown outcome", name, what, err)
				}
			})
		}
		repair, force, convert := request(name+" repaired", holder), request(name+" forced", holder), request(name+" converted", holder)
		repair.Kind, repair.Floor = quorum.KindRepair, tokens[name]
		force.Kind = quorum.KindForce
		convert.Kind = quorum.KindConvert
		convert.Owner.Attempt++
		check("a new vote", s.Acquire, request(name+" new", holder))
		check("a shared vote", s.Acquire, reader(name+" shared"))
		check("a repeated request", s.Acquire, request(name+" held", holder))
		check("a repair", s.Acquire, repair)
		check("a forced vote", s.Acquire, force)
		check("a conversion", s.Acquire, convert)
		check("a renewal", s.Extend, request(name+" held", holder))
		check("a reader's renewal", s.Extend, reader(name+" read"))
	}
	all.Wait()
}

func TestUnsafeSentinelSetupIsRejectedWithItsRemedy(t *testing.T) {
	t.Parallel()
	primary := testserver.Redis(t, testserver.RedisConfig("user limited on >secret ~* &* +@all -wait"))
	dsn := sentinelDSN(t, primary)
	wantRejection := func(dsn string, kind error, remedy string) {
		t.Helper()
		if _, err := fromDSN(t, dsn).Inspect(t.Context(), request("k", owner())); !errors.Is(err, kind) || !contains(err.Error(), remedy) {
			t.Errorf("Inspect = %v, want %q with the remedy %q", err, kind, remedy)
		}
	}
	wantRejection(dsn, quorum.ErrNotWritable, "only if no other primary can be running, give it 2 with REPLICAOF")
	mustAcquire(t, fromDSN(t, dsn+"?vote_after_restart=true"), request("k", owner()))

	addReplicas(t, primary, 3)
	wantRejection(dsn, quorum.ErrUnsupported, "wait_replicas=2")
	dsn += "?wait_replicas=2"
	wantRejection(strings.Replace(dsn, "://", "://limited:secret@", 1), fs.ErrPermission, "+wait")
	s := fromDSN(t, dsn)
	declareNew(t, s)
	mustAcquire(t, s, request("k", owner()))
}

// After a switch by hand, the Sentinel announces nothing that would make go-redis close its connections.
func TestSentinelClientLeavesADemotedPrimary(t *testing.T) {
	t.Parallel()
	primary := testserver.Redis(t)
	demoted := addReplicas(t, primary, 1)[0]
	sentinel := testserver.Redis(t, testserver.Sentinel("main", demoted, 2, time.Hour))
	s := store(t, failoverClient(t, sentinel.Addr, "main"))
	inspect := func() error {
		_, err := s.Inspect(t.Context(), request("k", owner()))
		return err
	}
	for range 2 { // the second call also connects the client's pipeline pool
		if err := inspect(); !errors.Is(err, quorum.ErrNotWritable) {
			t.Fatalf("Inspect = %v, want ErrNotWritable", err)
		}
	}
	admin := client(t, sentinel.Addr)
	host, port, _ := net.SplitHostPort(primary.Addr)
	mustDo(t, admin, "sentinel", "remove", "main")
	mustDo(t, admin, "sentinel", "monitor", "main", host, port, 2)
	await(t, "the client to reach the new primary", func() bool { return inspect() == nil })
}

func TestSentinelPrimaryWithoutReplicasAcceptsOnlyReleases(t *testing.T) {
	t.Parallel()
	primary := testserver.Redis(t)
	replica := addReplicas(t, primary, 1)[0]
	s, r := fromDSN(t, sentinelDSN(t, primary)), request("k", owner())
	declareNew(t, s)
	mustAcquire(t, s, r)
	replica.Stop()
	await(t, "the primary to be rejected", func() bool {
		_, err := s.Inspect(t.Context(), r)
		redisstore.Demote(s)
		return errors.Is(err, quorum.ErrNotWritable)
	})
	mustRelease(t, s, r)
	if _, err := s.Acquire(t.Context(), request("k", owner())); !errors.Is(err, quorum.ErrNotWritable) {
		t.Errorf("Acquire = %v, want ErrNotWritable", err)
	}
}
