package etcdstore_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// A store skips a read if it remembers or predicts the result. These tests check that it still verifies that state
// when the high-water mark advances, as it does every five minutes, and after a restore.

// lasting returns a request whose vote does not expire during a test.
func lasting(mode quorum.Mode) quorum.Request {
	r := patient(mode)
	r.TTL, r.MaxTTL = time.Hour, time.Hour
	return r
}

func TestRenewalThatAdvancesTheStepChecksItsVote(t *testing.T) {
	t.Parallel()
	c := client(t, testserver.Etcd(t))
	for _, end := range []string{"forced", "released"} {
		t.Run(end, func(t *testing.T) {
			s, other, wall := named(t, "a", c, end), named(t, "a", c, end), new(manualClock)
			defer s.Close()
			defer other.Close()
			etcdstore.SetClock(s, wall.now)
			etcdstore.SetClock(other, wall.now)
			declareNew(t, s)
			first, next := lasting(quorum.ModeExclusive), lasting(quorum.ModeExclusive)
			first.Floor = mustAcquire(t, s, first).Token
			if end == "forced" {
				next.Kind = quorum.KindForce
			} else {
				mustRelease(t, other, first)
			}
			mustAcquire(t, other, next)

			wall.advance(core.StepPeriod)
			wantOutcome(t, second(s.Extend(t.Context(), first)), quorum.OutcomeNotHeld)
		})
	}
}

// The step advances between the announcement of a move and its last write, whose repetition is then delayed.
func TestRenewalThatAdvancesTheStepCancelsAMove(t *testing.T) {
	t.Parallel()
	nodes, wall := []*testserver.EtcdNode{testserver.Etcd(t)}, new(manualClock)
	holder, mover := newDelayedWrites(t, nodes), newDelayedWrites(t, nodes)
	etcdstore.SetClock(holder.Store, wall.now)
	etcdstore.SetClock(mover.Store, wall.now)
	declareNew(t, holder.Store)
	r := lasting(quorum.ModeExclusive)
	r.TTL /= 2
	r.Floor = mustAcquire(t, holder, r).Token

	mover.granted.Store(new(func() {
		wall.advance(core.StepPeriod)
		mustExtend(t, holder, r)
		mover.target.Store(0) // this write is not held back, and fails because the record has changed
	}))
	mover.holding.Store(true)
	longer := r
	longer.TTL = r.MaxTTL
	wantOutcome(t, second(mover.Extend(t.Context(), longer)), quorum.OutcomeUnknown)
	mustExtend(t, holder, r)
	if mover.deliver(t) {
		t.Error("the vote has moved to a lease that its last renewal did not extend")
	}
}

// Other writes have raised the revision again, and a watch has reported it. Only the lock's counter reveals the restore.
func TestWatchingHolderDetectsRestore(t *testing.T) {
	t.Parallel()
	node := testserver.Etcd(t)
	c := client(t, node)
	s, lost := frozen(t, c), lasting(quorum.ModeExclusive)
	declareNew(t, s)
	backup := node.CopyDisk()
	reconnected(t, c)
	lost.Floor = mustAcquire(t, s, lost).Token
	node.RestartFrom(backup)
	reconnected(t, c)
	for range 5 {
		must(t, second(c.Put(t.Context(), "unrelated", "")))
	}
	watching(t, s, lost)
	_, end := watching(t, s, lost)
	must(t, end()) // a watch that has ended has certainly recorded its revision

	wantOutcome(t, second(s.Extend(t.Context(), lost)), quorum.OutcomeNotHeld)
	wantOutcome(t, second(frozen(t, c).Acquire(t.Context(), lasting(quorum.ModeExclusive))), quorum.OutcomeQuarantined)
}

// After a restore, the counter can have the same revision as before, although a reader now holds the lock.
func TestPredictedWriterSeesReaderAfterRestore(t *testing.T) {
	t.Parallel()
	node := testserver.Etcd(t)
	c := client(t, node)
	s := frozen(t, c)
	s.StopCleanup(t.Context()) // its writes would change the revisions
	declareNew(t, s)
	cycle := func() {
		r := lasting(quorum.ModeExclusive)
		mustAcquire(t, s, r)
		mustRelease(t, s, r)
	}
	counterRevision := func() int64 {
		found, err := c.Get(t.Context(), "quorum/name/k/count")
		must(t, err)
		return found.Kvs[0].ModRevision
	}
	cycle()
	cycle() // the store now trusts its prediction
	backup := node.CopyDisk()
	reconnected(t, c)
	cycle()
	known := counterRevision()
	node.RestartFrom(backup)
	reconnected(t, c)
	must(t, second(c.Put(t.Context(), "unrelated", ""))) // takes the revision of the lost acquisition
	mustAcquire(t, frozen(t, c), lasting(quorum.ModeShared))
	if revision := counterRevision(); revision != known {
		t.Fatalf("the counter has revision %d, but the test needs %d", revision, known)
	}

	if _, err := s.Acquire(t.Context(), lasting(quorum.ModeExclusive)); err == nil {
		t.Error("a writer was granted a lock that a reader holds")
	}
}
