//go:build unix

package mongostore_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mongostore"
)

// TestFailover passes one replica set through a series of faults. Its election timeout is so long
// that only the test causes elections, even on a machine that stalls.
func TestFailover(t *testing.T) {
	t.Parallel()
	set := testserver.NewMongoDBReplicaSet(t, time.Hour)
	for _, step := range []struct {
		name string
		run  func(*testing.T, *testserver.MongoDBReplicaSet)
	}{
		{"a secondary is rejected", testSecondary},
		{"leases outlast elections", testElections},
		{"an initial sync starts no quarantine", testInitialSync},
		{"a primary without a majority confirms nothing", testIsolatedPrimary},
		{"a forced reconfiguration starts a quarantine", testForcedReconfiguration},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(t, set) }) {
			return
		}
	}
}

func testSecondary(t *testing.T, set *testserver.MongoDBReplicaSet) {
	secondary := set.Members[(set.AwaitHealthy()+1)%3]
	wantRejected(t, secondary.DSN()+"?directConnection=true", quorum.ErrNotWritable, "not the primary")
}

func reconfigure(t *testing.T, set *testserver.MongoDBReplicaSet, primary int, electionTimeout time.Duration) {
	version := set.Members[primary].MustRun("hello", 1)["setVersion"].(int)
	acceptance.Await(t, "a reconfiguration", func() bool {
		_, err := set.Members[primary].Run("replSetReconfig", set.Config(version+1, electionTimeout, 0, 1, 2))
		return err == nil
	})
}

// testElections holds one lease and passes another lock between two clients. A quarantine would last
// longer than the test waits.
func testElections(t *testing.T, set *testserver.MongoDBReplicaSet) {
	lockers := []*quorum.Locker{
		initialized(t, open(t, set.DSN()+"&name=a&w=1&readPreference=secondary"), quorum.RenewEvery(time.Second)),
		acceptance.Locker(t, storeIn(t, "a", connect(t, set.DSN()+"&readPreference=nearest").Collection("quorum"), mongostore.ClockSkew(500*time.Millisecond)), patient...),
	}
	held := acceptance.Acquire(t, lockers[0], "held")
	var section acceptance.CriticalSection
	var workers sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer func() { stop(); workers.Wait() }()
	for _, l := range lockers {
		workers.Go(func() { // exits when ctx is canceled
			for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
				// The vote of a failed release blocks the other client until this TTL has passed.
				if lease, err := l.TryAcquire(ctx, "busy", quorum.TTL(3*time.Second), quorum.CallLimit(time.Second)); err == nil {
					if lease.Remaining() > 2*time.Second {
						section.Enter(lease.Token())
						section.Leave()
					}
					_ = lease.Release(ctx)
				}
			}
		})
	}
	last := int64(0)
	verify := func(after string) {
		t.Helper()
		acceptance.Await(t, "a renewal after "+after, func() bool { return held.Extend(t.Context(), 5*time.Minute) == nil })
		acceptance.Held(t, lockers[1], "held", "after "+after)
		for _, l := range lockers {
			token := acceptance.Cycle(t, l, "job")
			if token <= last {
				t.Errorf("after %s: token %d after %d", after, token, last)
			}
			last = token
		}
		entries := section.Entries()
		acceptance.Await(t, "the workers to continue after "+after, func() bool { return section.Entries() > entries+2 })
	}
	verify("the start")
	primary := set.StepDown()
	verify("a step-down")
	reconfigure(t, set, primary, time.Hour)
	verify("an ordinary reconfiguration")

	// This client knows the other members only by discovery, and sends no requests for a while after
	// one has failed. A replacement would know only the dead member.
	idle := open(t, set.Members[primary].DSN()+"?replicaSet=quorum&collection=idle")
	awaitInspection(t, idle)
	set.Members[primary].Stop()
	acceptance.Await(t, "a request without a primary", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		_, err := idle.(quorum.Inspector).Inspect(ctx, request("job"))
		return err != nil && strings.Contains(err.Error(), "no primary is reachable")
	})
	pause := time.After(mongostore.OutageLimit)
	set.Elect((primary+1)%3, (primary+2)%3)
	verify("the death of the primary")
	<-pause
	awaitInspection(t, idle)

	set.Members[primary].Restart()
	stop()
	workers.Wait()
	section.Check(t, section.Entries())
	check(t, held.Release(t.Context()))
}

// testInitialSync promotes a member that has copied the collection from the others.
func testInitialSync(t *testing.T, set *testserver.MongoDBReplicaSet) {
	s, r := open(t, set.DSN()+"&collection=synced"), request("job")
	acceptance.DeclareNew(t, s.(quorum.HighWater), r)
	acceptance.MustAcquire(t, s, r)
	copier := (set.AwaitHealthy() + 1) % 3
	set.Members[copier].Stop()
	set.Members[copier].Wipe()
	set.AwaitHealthy()
	acceptance.Await(t, "the promotion", func() bool {
		_, err := set.Members[copier].Run("replSetStepUp", 1)
		return err == nil && set.AwaitHealthy() == copier
	})
	acceptance.AwaitRenewal(t, s, r)
}

// testIsolatedPrimary takes the majority from a primary, which then cannot tell whether it was
// deposed. Its last write is rolled back.
func testIsolatedPrimary(t *testing.T, set *testserver.MongoDBReplicaSet) {
	primary := set.AwaitHealthy()
	others := []int{(primary + 1) % 3, (primary + 2) % 3}
	c := connect(t, set.DSN()).Collection("isolated")
	d := mongostore.NewDriver(c)
	_, before := eventuallyGet(t, d, "test.a")
	version := mustPut(t, d, "test.a", "committed", "")
	for _, i := range others {
		set.Members[i].Stop()
	}
	unconfirmed := func(what string, call func(context.Context) error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if err := call(ctx); err == nil {
			t.Errorf("%s succeeded without a majority", what)
		}
	}
	calls := map[string]func(context.Context) error{
		"Get":               func(ctx context.Context) error { _, _, err := d.Get(ctx, "test.a"); return err },
		"List":              func(ctx context.Context) error { _, _, err := d.List(ctx, "test.", ""); return err },
		"a failed creation": func(ctx context.Context) error { _, err := d.Put(ctx, "test.a", []byte("x"), ""); return err },
		"a failed update":   func(ctx context.Context) error { _, err := d.Put(ctx, "test.a", []byte("x"), "newer"); return err },
		"a failed deletion": func(ctx context.Context) error { return d.Delete(ctx, "test.a", "newer") },
	}
	// The first call finds nothing uncommitted, so the write concern alone would not hold it back.
	unconfirmed("a failed update", calls["a failed update"])
	acceptance.Await(t, "a write that only the primary has", func() bool {
		unconfirmed("Put", func(ctx context.Context) error { _, err := d.Put(ctx, "test.a", []byte("lost"), version); return err })
		return c.FindOne(t.Context(), bson.M{"value": []byte("lost")}).Err() == nil
	})
	for what, call := range calls {
		unconfirmed(what, call)
	}

	set.Members[primary].Stop()
	for _, i := range others {
		set.Members[i].Restart()
	}
	set.Elect(others...)
	item, after := eventuallyGet(t, d, "test.a")
	if item.Version != version || after.Epoch != before.Epoch {
		t.Errorf("read %q in epoch %q, want the committed value in epoch %q", item.Value, after.Epoch, before.Epoch)
	}
}

// testForcedReconfiguration promotes a member that missed a grant. The set has two running members.
func testForcedReconfiguration(t *testing.T, set *testserver.MongoDBReplicaSet) {
	s, r := open(t, set.DSN()+"&collection=forced&serverSelectionTimeoutMS=1000"), request("job")
	acceptance.DeclareNew(t, s.(quorum.HighWater), r) // on both members, because it needs a majority
	primary := set.AwaitHealthy()
	stale, third := (primary+1)%3, (primary+2)%3
	if _, err := set.Members[stale].Run("ping", 1); err != nil {
		stale, third = third, stale
	}
	set.Members[third].Restart() // rolls back
	set.AwaitHealthy()
	set.Members[stale].Stop()
	acceptance.Await(t, "a grant", func() bool { _, err := s.Acquire(t.Context(), r); return err == nil })
	set.Members[primary].Stop()
	set.Members[third].Stop()
	set.Members[stale].Restart()
	acceptance.Await(t, "the forced reconfiguration", func() bool {
		_, err := set.Members[stale].Run("replSetReconfig", set.Config(1, time.Hour, stale), "force", true)
		return err == nil
	})
	set.Elect(stale)
	var err error
	acceptance.Await(t, "a response", func() bool {
		_, err = s.Acquire(t.Context(), request("job"))
		return quorum.OutcomeOf(err) != quorum.OutcomeUnknown && quorum.OutcomeOf(err) != quorum.OutcomeUndelivered
	})
	acceptance.WantOutcome(t, err, quorum.OutcomeQuarantined)
}
