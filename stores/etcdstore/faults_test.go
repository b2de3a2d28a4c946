package etcdstore_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// slack is the delay that tests tolerate on a busy machine.
const slack = 30 * time.Second

func TestServerRestartLosesNoData(t *testing.T) {
	node, _, s := fresh(t)
	r := newRequest("k", owner())
	g := mustAcquire(t, s, r)
	node.Restart()
	var again quorum.Grant
	await(t, slack, "the client to reconnect", func() (ok bool) {
		var err error
		again, err = s.Extend(t.Context(), r)
		if out := quorum.OutcomeOf(err); err != nil && out != quorum.OutcomeUndelivered && out != quorum.OutcomeUnknown {
			t.Fatal(err)
		}
		return err == nil
	})
	if again.Token != g.Token || again.Server != g.Server {
		t.Errorf("grant after the restart = %+v, want the token and server of %+v", again, g)
	}
	_, err := s.Acquire(t.Context(), newRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeContended)
	mustRelease(t, s, r)
	if next := mustAcquire(t, s, newRequest("k", owner())); next.Token <= g.Token {
		t.Errorf("token %d is out of sequence after %d", next.Token, g.Token)
	}
}

func TestKilledServerFailsImmediately(t *testing.T) {
	node, _, s := fresh(t)
	r := newRequest("k", owner())
	mustAcquire(t, s, r)
	node.Stop()
	await(t, slack, "the client to detect the outage", func() bool {
		_, err := s.Acquire(t.Context(), newRequest("k", owner()))
		return quorum.OutcomeOf(err) == quorum.OutcomeUndelivered
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := s.Extend(ctx, r)
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	wantOutcome(t, s.Release(ctx, r), quorum.OutcomeUndelivered)
	if ctx.Err() != nil {
		t.Error("the calls waited for a server that is down")
	}
}

func TestFrozenServerTimesOut(t *testing.T) {
	t.Parallel()
	node, _, s := fresh(t)
	r := newRequest("k", owner())
	mustAcquire(t, s, r)
	node.Stall()
	r.Limit = 500 * time.Millisecond
	await(t, slack, "a read from the stalled server to time out", func() bool {
		_, err := s.Acquire(t.Context(), withNewOwner(r))
		return quorum.OutcomeOf(err) == quorum.OutcomeUndelivered && errors.Is(err, context.DeadlineExceeded)
	})
	_, err := s.Extend(t.Context(), r)
	if out := quorum.OutcomeOf(err); out != quorum.OutcomeUnknown && out != quorum.OutcomeUndelivered { // the client may be reconnecting
		t.Errorf("Extend: %v", err)
	}
	node.Resume()
	r.Limit, r.Entomb = 5*time.Second, true
	await(t, slack, "the release", func() bool {
		err := s.Release(t.Context(), r)
		return err == nil || quorum.OutcomeOf(err) == quorum.OutcomeNotHeld
	})
	mustAcquire(t, s, withNewOwner(r))
}

// withNewOwner returns the same request from another owner.
func withNewOwner(r quorum.Request) quorum.Request {
	r.Owner, r.Entomb = owner(), false
	return r
}

// etcd applies the transaction that exceeds its quota, and then reports that it has no space.
func TestWriteThatExceedsQuotaHasUnknownOutcome(t *testing.T) {
	node, plain, _ := fresh(t)
	exceedQuota := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := invoke(ctx, method, req, reply, cc, opts...)
		if txn, ok := req.(*etcdserverpb.TxnRequest); ok && err == nil && len(txn.Compare) > 0 {
			return rpctypes.ErrGRPCNoSpace
		}
		return err
	}
	s := store(t, clientOf(t, clientv3.Config{
		Endpoints: []string{node.Addr}, DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(exceedQuota)},
	}))
	_, err := s.Acquire(t.Context(), newRequest("k", owner()))
	if !exists(t, plain, "quorum/name/k/vote") {
		t.Fatalf("the transaction was not applied: %v", err)
	}
	if wantOutcome(t, err, quorum.OutcomeUnknown); !strings.Contains(err.Error(), "reached its quota") {
		t.Errorf("Acquire = %v, want advice about the quota", err)
	}
}

// After an operator revokes a vote's lease, the holder's next request reports the loss.
func TestRevokedLeaseIsALostVote(t *testing.T) {
	_, c, s := fresh(t)
	r := newRequest("k", owner())
	mustAcquire(t, s, r)
	reply, err := c.Get(t.Context(), "quorum/name/k/vote")
	if err != nil || reply.Count != 1 {
		t.Fatal(reply, err)
	}
	if _, err := c.Revoke(t.Context(), clientv3.LeaseID(reply.Kvs[0].Lease)); err != nil {
		t.Fatal(err)
	}
	_, err = s.Extend(t.Context(), r)
	wantOutcome(t, err, quorum.OutcomeNotHeld)
	wantOutcome(t, s.Release(t.Context(), r), quorum.OutcomeNotHeld)
	if g := mustAcquire(t, s, withNewOwner(r)); g.Previous != quorum.PreviousExpired {
		t.Errorf("previous holder = %v, want expired", g.Previous)
	}
}

// Leases are reused after a release, but never shared by two votes.
func TestSpareLeaseBelongsToOneOwner(t *testing.T) {
	_, c, s := fresh(t)
	leases := map[int64]string{}
	for range 20 {
		r := newRequest("k", owner())
		one := withNewOwner(r)
		one.Key = "l"
		mustAcquire(t, s, r)
		mustAcquire(t, s, one)
		clear(leases)
		for _, key := range []string{"quorum/name/k/vote", "quorum/name/l/vote"} {
			reply, err := c.Get(t.Context(), key)
			if err != nil || reply.Count != 1 {
				t.Fatal(key, reply, err)
			}
			if other, shared := leases[reply.Kvs[0].Lease]; shared {
				t.Fatalf("%s and %s share a lease", key, other)
			}
			leases[reply.Kvs[0].Lease] = key
		}
		mustRelease(t, s, r)
		mustRelease(t, s, one)
	}
}

// A restored backup has the same cluster ID and a lower revision. A client that has seen a higher
// revision detects it.
func TestRestoredBackupIsQuarantined(t *testing.T) {
	t.Parallel()
	node := testserver.Etcd(t)
	c := client(t, node)
	s := store(t, c)
	acceptance.DeclareNew(t, s, brief("", quorum.Owner{}))
	mustAcquire(t, s, brief("before", owner()))
	disk := node.CopyDisk()
	held := brief("k", owner())
	var g quorum.Grant
	await(t, slack, "the client to reconnect", func() bool {
		var err error
		g, err = s.Acquire(t.Context(), held)
		return err == nil
	})
	node.RestartFrom(disk)
	contender := brief("k", owner())
	var err error
	await(t, slack, "the client to reconnect", func() bool {
		_, err = s.Acquire(t.Context(), contender)
		out := quorum.OutcomeOf(err)
		return out != quorum.OutcomeUndelivered && out != quorum.OutcomeUnknown
	})
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	// A client that has not seen the higher revision finds the quarantine in the record.
	_, err = store(t, client(t, node)).Acquire(t.Context(), contender)
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	held.Kind, held.Floor = quorum.KindRepair, g.Token
	if again := mustAcquire(t, s, held); again.Token != g.Token {
		t.Errorf("repaired with token %d, want %d", again.Token, g.Token)
	}
	acceptance.EndQuarantine(t, s, brief("", quorum.Owner{}), quorum.Raise{Alone: true})
	_ = s.Release(t.Context(), held) // it may have expired during the quarantine
	if next := mustAcquire(t, s, contender); next.Token <= g.Token {
		t.Errorf("token %d is not above the lost token %d", next.Token, g.Token)
	}
}

// A vote survives a leader election, and still expires afterwards.
func TestLeaderIsKilledWhileALockIsHeld(t *testing.T) {
	t.Parallel()
	nodes := testserver.EtcdCluster(t, 3)
	c := client(t, nodes...)
	s := store(t, c)
	declareNew(t, s)
	r := newRequest("k", owner())
	r.TTL = 12 * time.Second // outlasts two calls that time out during the election
	g := mustAcquire(t, s, r)
	for _, n := range nodes {
		status, err := c.Status(t.Context(), n.Addr)
		if err != nil {
			t.Fatal(err)
		}
		if status.Leader == status.Header.MemberId {
			n.Stop()
			break
		}
	}
	contender := newRequest("k", owner())
	await(t, slack, "a renewal under the new leader", func() bool {
		_, err := s.Acquire(t.Context(), contender)
		if err == nil {
			t.Fatal("a contender acquired the lock while it was held")
		}
		again, err := s.Extend(t.Context(), r)
		if out := quorum.OutcomeOf(err); out == quorum.OutcomeNotHeld {
			t.Fatalf("the vote was lost with the leader: %v", err)
		}
		return err == nil && again.Token == g.Token
	})
	await(t, r.TTL+slack, "the vote to expire", func() bool {
		next, err := s.Acquire(t.Context(), contender)
		return err == nil && next.Token > g.Token
	})
}

// holderTTL is long enough for a holder to renew on a busy machine, and short enough to wait for.
const holderTTL = 6 * time.Second

func TestLockOfKilledHolderExpires(t *testing.T) {
	node, _, s := fresh(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestHolderProcess$")
	cmd.Env = append(os.Environ(), "QUORUM_ETCD_HOLDER="+node.Addr)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil { // it holds the lock
		t.Fatal(err)
	}
	_, err = s.Acquire(t.Context(), newRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeContended)
	_ = cmd.Process.Kill()
	died := time.Now()
	_ = cmd.Wait()
	await(t, holderTTL+slack, "the dead holder's vote to expire", func() bool {
		g, err := s.Acquire(t.Context(), newRequest("k", owner()))
		if err == nil && g.Previous != quorum.PreviousExpired {
			t.Errorf("previous holder = %v, want expired", g.Previous)
		}
		return err == nil
	})
	t.Logf("the lock was free %v after the kill, with a TTL of %v", time.Since(died).Round(10*time.Millisecond), holderTTL)
}

// TestHolderProcess is run as the process that is killed.
func TestHolderProcess(t *testing.T) {
	addr := os.Getenv("QUORUM_ETCD_HOLDER")
	if addr == "" {
		return // not run by TestLockOfKilledHolderExpires
	}
	s, r := store(t, clientOf(t, clientv3.Config{Endpoints: []string{addr}})), newRequest("k", owner())
	r.TTL = holderTTL
	mustAcquire(t, s, r)
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(300 * time.Millisecond) {
		mustExtend(t, s, r)
		fmt.Print("h")
	}
}

// frozen returns a store with a stopped clock, so that the record never changes.
func frozen(t *testing.T, c *clientv3.Client) *etcdstore.Store {
	s := store(t, c)
	etcdstore.SetClock(s, new(manualClock).now)
	return s
}

// reconnected waits until c reaches its server, without involving a store.
func reconnected(t *testing.T, c *clientv3.Client) {
	t.Helper()
	await(t, slack, "the client to reconnect", func() bool {
		c.ActiveConnection().ResetConnectBackoff()
		_, err := c.Get(t.Context(), "ping")
		return err == nil && c.ActiveConnection().GetState() == connectivity.Ready
	})
}

// The backup lacks one write, so the next write restores the revision that the client knows.
func TestBackupRestoreIsDetectedDespiteLaterWrites(t *testing.T) {
	t.Parallel()
	for _, write := range []string{"release", "acquire", "value", "another application"} {
		t.Run(write, func(t *testing.T) {
			node := testserver.Etcd(t)
			c := client(t, node)
			s := frozen(t, c)
			declareNew(t, s)
			kept, lost := newRequest("kept", owner()), newRequest("lost", owner())
			spares := []quorum.Request{newRequest("a", owner()), newRequest("b", owner())}
			for _, r := range append(spares, kept) {
				mustAcquire(t, s, r)
			}
			for _, r := range spares {
				mustRelease(t, s, r)
			}
			kept.Keep = time.Hour
			if _, _, err := s.SwapValue(t.Context(), kept, "", ""); err != nil {
				t.Fatal(err)
			}
			backup := node.CopyDisk()
			reconnected(t, c)
			lost.Floor = mustAcquire(t, s, lost).Token
			node.RestartFrom(backup)
			reconnected(t, c)

			switch write {
			case "release":
				_ = s.Release(t.Context(), kept)
			case "acquire":
				_, err := s.Acquire(t.Context(), newRequest("a", owner()))
				wantOutcome(t, err, quorum.OutcomeQuarantined)
				if exists(t, c, "quorum/name/a/vote") {
					t.Error("the rejected acquisition left a vote")
				}
			case "value":
				if _, complete, err := s.SwapValue(t.Context(), kept, "", "x"); complete || err != nil {
					t.Errorf("SwapValue: complete = %v, %v; want incomplete", complete, err)
				}
				mustExtend(t, s, kept)
			default:
				if _, err := c.Put(t.Context(), "unrelated", ""); err != nil {
					t.Fatal(err)
				}
				_, err := s.Extend(t.Context(), lost)
				wantOutcome(t, err, quorum.OutcomeNotHeld)
			}
			_, err := frozen(t, c).Acquire(t.Context(), newRequest("lost", owner()))
			wantOutcome(t, err, quorum.OutcomeQuarantined)
		})
	}
}

func TestShortLivedClientsSeeOverdueQuarantine(t *testing.T) {
	t.Parallel()
	c, began := client(t, testserver.Etcd(t)), time.Now()
	await(t, slack, "the quarantine to be overdue by MaxTTL", func() bool {
		s := store(t, c)
		defer s.Close()
		step, err := s.ReadStep(t.Context(), brief("", quorum.Owner{}))
		if most := max(time.Since(began)-briefMaxTTL, 0); step.Overdue > most {
			t.Fatalf("overdue by %v, but at most %v have passed", step.Overdue, most)
		}
		time.Sleep(200 * time.Millisecond)
		return err == nil && step.Overdue >= briefMaxTTL
	})
}

// After a wipe, the etcd client resumes watches at a future revision, where they miss
// all events. They must end when a request detects the loss, not after a timeout.
func TestDataLossEndsWatchesWithoutProbe(t *testing.T) {
	t.Parallel()
	node, _, _ := fresh(t)
	w, c := wired(t, node)
	s := store(t, c)
	for i := range 10 {
		mustAcquire(t, s, newRequest(fmt.Sprint(i), owner()))
	}
	wakes, ended := make(chan quorum.Wake, 10), make(chan error, 1)
	go func() { ended <- s.Watch(t.Context(), newRequest("k", owner()), func(w quorum.Wake) { wakes <- w }) }()
	next(t, wakes)
	node.RestartFrom("")
	reconnected(t, c)
	_, err := s.Acquire(t.Context(), newRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	probes := w.probes.Load()
	if err := <-ended; err == nil || w.probes.Load() != probes {
		t.Errorf("Watch = %v after %d probes, want an error without a probe", err, w.probes.Load()-probes)
	}
}

// After a restore, another owner's vote can have the same revision as the lost one.
func TestReleaseAfterRestoreKeepsAnotherOwnersVote(t *testing.T) {
	t.Parallel()
	node := testserver.Etcd(t)
	c := client(t, node)
	s, lost := frozen(t, c), newRequest("k", owner())
	declareNew(t, s)
	backup := node.CopyDisk()
	reconnected(t, c)
	mustAcquire(t, s, lost)
	node.RestartFrom(backup)
	reconnected(t, c)
	mustAcquire(t, frozen(t, c), newRequest("k", owner()))
	wantOutcome(t, s.Release(t.Context(), lost), quorum.OutcomeNotHeld)
	if !exists(t, c, "quorum/name/k/vote") {
		t.Error("the release deleted another owner's vote")
	}
}
