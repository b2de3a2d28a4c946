package membership_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// twoShards updates its sets like a Redis Cluster. The embedded store is the second shard, and has the locks.
type twoShards struct {
	*memstore.Store
	mu      sync.Mutex
	first   []quorum.Fingerprint
	rejects quorum.Fingerprint // updates of the first shard to this set are lost
}

func coreSets(fingerprints []quorum.Fingerprint) core.Fingerprints {
	var sets []uint64
	for _, f := range fingerprints {
		sets = append(sets, uint64(f))
	}
	return core.FingerprintsOf(sets...)
}

func (s *twoShards) loseUpdatesTo(set quorum.Fingerprint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rejects = set
}

func (s *twoShards) Serves(context.Context, quorum.Request) ([]quorum.Fingerprint, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.first, nil
}

func (s *twoShards) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	current := coreSets(s.first) == coreSets(from)
	if err := s.Store.Serve(ctx, r, from, to); err != nil {
		shard, _ := s.Store.Serves(ctx, r)
		switch action := (core.ServeRequest{From: coreSets(from), To: coreSets(to)}).ForShard(coreSets(shard)); {
		case !current || action == core.ShardReject:
			return err
		case action == core.ShardUpdate:
			_ = s.Store.Serve(ctx, r, shard, to)
		}
	}
	switch {
	case slices.Contains(to, s.rejects):
		return storetest.ErrSpoiled
	case !current && coreSets(s.first) != coreSets(to):
		return &quorum.RefusedError{Outcome: quorum.OutcomeMismatch}
	}
	s.first = slices.Clone(to)
	return nil
}

// through returns a view in which the given store replaces store 0.
func through(r testbed.Rollout, s quorum.Store, down ...int) testbed.Rollout {
	v := r.Without(down...)
	v.Spoil[0] = storetest.Spoil(s)
	r.T.Cleanup(v.Spoil[0].Close)
	return v
}

// abandonPartly makes store 0 a sharded store, takes the change to ChangeJoined with the given faults on
// that store, and abandons it. The first shard misses the abandon.
func abandonPartly(r testbed.Rollout, faults ...storetest.Rule) *twoShards {
	old := serves(r.T, r.Bed, 0)
	cluster := &twoShards{Store: r.Memory[0], first: old}
	first := through(r, cluster)
	first.Spoil[0].Set(faults...)
	first.Change(quorum.ChangeJoined)
	cluster.loseUpdatesTo(old[0])
	through(r, cluster).Change(quorum.ChangeOld)
	cluster.loseUpdatesTo(0)
	return cluster
}

// An abandon restores the old set in all shards of store 0 but the first. Late in the wait of the repeated
// change, a delayed request of the first run moves those shards to the joint set, so the commit succeeds.
func TestDelayedJoinDoesNotHideAPartlyRestoredStore(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		cluster := abandonPartly(r, storetest.On(storetest.Nth(storetest.VerbServe, 2), storetest.Double(14*time.Second)))

		wait := startChange(through(r, cluster, 2), quorum.ChangeOpened)
		time.Sleep(13 * time.Second)
		holder := testbed.Must(t, through(r, cluster, 1).LockerFor(r.Old), "k", quorum.Wait(time.Second), quorum.NoRenew())
		wait()
		testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
	})
}

// The first shard of store 0 misses an abandon, which is then repeated without faults.
func TestRepeatedAbandonRestoresAPartlyRestoredStore(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		cluster := abandonPartly(r)

		if report, err := through(r, cluster).Attempt(quorum.ChangeOld, time.Minute); report.Stores[0].Err != nil {
			t.Errorf("repeated abandon: store 0 = %+v, %v", report.Stores[0], err)
		}
		if report, err := through(r, cluster, 2).Attempt(quorum.ChangeDone, 5*time.Minute); err != nil {
			t.Errorf("change with a quorum of each set stopped at %v: %v", report.Stage, err)
		}
	})
}

// An abandon has restored the old set in all shards of store 0 but the first. The repeated change
// reaches store 2 only during its wait, after an old client has acquired a lock on those two stores.
func TestPartlyRestoredStoreDoesNotShortenTheRepeatedChange(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		cluster := abandonPartly(r)

		retry := through(r, cluster, 2)
		wait := startChange(retry, quorum.ChangeOpened)
		time.Sleep(13 * time.Second)
		holder := testbed.Must(t, through(r, cluster, 1).LockerFor(r.Old), "k", quorum.Wait(time.Second), quorum.NoRenew())
		retry.Heal(2)
		wait()
		testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
	})
}

// updateFirst delivers the part of an update that is addressed to the first shard.
func (s *twoShards) updateFirst(from, to []quorum.Fingerprint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if coreSets(s.first) == coreSets(from) {
		s.first = to
	}
}

// A change is abandoned without errors and repeated. Duplicates of the first run's update to ChangeJoined
// reach the first shard of store 0 before the wait, and its second shard late in the wait.
func TestDelayedJoinOfTheFirstShardDoesNotShortenTheRepeatedChange(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		cluster := &twoShards{Store: r.Memory[0], first: serves(t, b, 0)}
		first := through(r, cluster)
		first.Spoil[0].Set(storetest.On(storetest.Nth(storetest.VerbServe, 2), storetest.Double(14*time.Second)))
		first.Change(quorum.ChangeJoining)
		joining := serves(t, b, 0)
		first.Change(quorum.ChangeJoined)
		joined := serves(t, b, 0)
		through(r, cluster).Advance(0, quorum.ChangeOld)

		through(r, cluster).Advance(0, quorum.ChangeJoining)
		cluster.updateFirst(joining, joined)
		wait := startChange(through(r, cluster, 2), quorum.ChangeOpened)
		time.Sleep(13 * time.Second)
		holder, err := through(r, cluster, 1).LockerFor(r.Old).TryAcquire(t.Context(), "k", quorum.NoRenew())
		if wait(); err == nil {
			testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
		}
	})
}

// Only store 0 has committed when the change is abandoned, and its first shard misses the abandon. A duplicate
// of the first run's update to ChangeJoining then reaches its second shard.
func TestRenewedCommitDoesNotKeepAShardThatServesTheOldSet(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		old := serves(t, b, 0)
		cluster := &twoShards{Store: r.Memory[0], first: old}
		first := through(r, cluster)
		first.Spoil[0].Set(storetest.On(storetest.Nth(storetest.VerbServe, 1), storetest.Double(30*time.Second)))
		first.Change(quorum.ChangeJoined)
		second := through(r, cluster)
		failCommits(second, 1, 2)
		_, _ = second.Attempt(quorum.ChangeDone, 17*time.Second)
		cluster.loseUpdatesTo(old[0])
		through(r, cluster).Change(quorum.ChangeOld)
		cluster.loseUpdatesTo(0)
		time.Sleep(15 * time.Second)

		wait := startChange(through(r, cluster, 2), quorum.ChangeOpened)
		time.Sleep(28 * time.Second)
		holder, err := through(r, cluster, 1).LockerFor(r.Old).TryAcquire(t.Context(), "k", quorum.NoRenew())
		if wait(); err == nil {
			testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
		}
	})
}

// suspension stops an operator after its first update of a store. The operator sees neither the response
// nor the passage of time until it resumes.
type suspension struct {
	*twoShards
	clock     clock.Clock
	until     time.Time
	stoppedAt atomic.Pointer[clock.Instant]
}

func (s *suspension) Now() clock.Instant {
	if at := s.stoppedAt.Load(); at != nil && time.Now().Before(s.until) {
		return *at
	}
	return s.clock.Now()
}

func (s *suspension) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	err := s.twoShards.Serve(ctx, r, from, to)
	if now := s.clock.Now(); s.stoppedAt.CompareAndSwap(nil, &now) {
		time.Sleep(time.Until(s.until))
	}
	return err
}

// An operator is suspended just after its update to ChangeJoined, while the change is completed,
// reversed and started again. Duplicates of that update reach the first shard of store 0 before the wait,
// and its second shard late in the wait.
func TestJoinBeforeASuspensionDoesNotVouchForTheShardsOfARepeatedChange(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		cluster := &twoShards{Store: r.Memory[0], first: serves(t, b, 0)}
		through(r, cluster).Advance(0, quorum.ChangeJoining)
		joining := serves(t, b, 0)

		resume, done := time.Now().Add(40007*time.Millisecond), make(chan struct{})
		process := &suspension{twoShards: cluster, clock: clock.Go(), until: resume}
		slow := through(r, process, 2)
		patient := func(i int) *quorum.Locker {
			set := testbed.MustCombine(t, quorum.Consensus(), slow.Spoil[i], slow.Spoil[i+1], slow.Spoil[i+2])
			return slow.LockerOf(set, quorum.MaxTTL(15*time.Second), quorum.WithClock(process))
		}
		from, to := patient(0), patient(3)
		go func() {
			defer close(done)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			if report, err := quorum.Change(ctx, from, to, quorum.ChangeOpened); report == nil || report.Stage != quorum.ChangeOpened {
				t.Errorf("Change = %+v, %v", report, err)
			}
		}()
		time.Sleep(time.Second)
		joined := serves(t, b, 0)
		through(r, cluster).Advance(0, quorum.ChangeDone)
		testbed.Rollout{Bed: through(r, cluster).Bed, Old: r.New, New: r.Old}.Advance(0, quorum.ChangeDone)
		through(r, cluster).Advance(0, quorum.ChangeJoining)
		cluster.updateFirst(joining, joined)

		time.Sleep(time.Until(resume) + 13*time.Second)
		holder, err := through(r, cluster, 1).LockerFor(r.Old).TryAcquire(t.Context(), "k", quorum.NoRenew())
		_ = cluster.Store.Serve(t.Context(), b.Request(""), joining, joined)
		if <-done; err == nil {
			testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
		}
	})
}

// Store 0 goes down between its shards during the update to ChangeJoining, and returns after the change.
func TestClusterThatWentDownDuringAnUpdateCatchesUpAfterTheChange(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{0, 3, 4}}}
		b.UseOnce(r.Old)
		old := serves(t, b, 0)
		cluster := &twoShards{Store: r.Memory[0], first: old}
		cluster.loseUpdatesTo(old[0])
		through(r, cluster).Change(quorum.ChangeJoining)
		r.Without(0).Change(quorum.ChangeDone)
		cluster.loseUpdatesTo(0)

		var report *quorum.ChangeReport
		var err error
		for range 3 {
			through(r, cluster).UseOnce(r.New)
			time.Sleep(time.Minute)
			report, err = through(r, cluster).Attempt(quorum.ChangeDone, 5*time.Minute)
		}
		if err != nil || report.Stores[0].Stage != quorum.ChangeDone {
			t.Errorf("store 0 = %+v, %v", report.Stores[0], err)
		}
	})
}

// The old set is one cluster. The last request of an earlier abandon reaches its first shard after the other
// shard has entered ChangeJoined.
func TestDelayedAbandonOfTheFirstShardDoesNotBlockTheRepeatedChange(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.Layout{Stores: []int{0}}, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		old := serves(t, b, 0)
		cluster := &twoShards{Store: r.Memory[0], first: old}
		through(r, cluster).Advance(0, quorum.ChangeJoining, quorum.ChangeOld, quorum.ChangeJoining)
		joining, joined := serves(t, b, 0), serves(t, b, 3)
		cluster.loseUpdatesTo(joined[0])
		_, _ = through(r, cluster).Attempt(quorum.ChangeJoined, time.Second)
		cluster.loseUpdatesTo(0)
		cluster.updateFirst(joining, old)

		if report, err := through(r, cluster).Attempt(quorum.ChangeDone, 5*time.Minute); err != nil {
			t.Errorf("stopped at %v: %v", report.Stage, err)
		}
	})
}

func (s *twoShards) eraseFirst() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.first = nil
}

// Store 0 lags when the new set opens, and the request that catches it up is delayed. The change is reversed,
// repeated and abandoned, and the first shard misses the abandon. The request, which is executed only once,
// reaches the second shard late in the wait of the next run.
func TestDelayedCommitDoesNotHideAPartlyRestoredStore(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		old := serves(t, b, 0)
		cluster := &twoShards{Store: r.Memory[0], first: old}
		r.Without(0).Change(quorum.ChangeOpened)
		first, arrival := through(r, cluster), time.Now().Add(time.Minute)
		first.Inject(storetest.On(storetest.Nth(storetest.VerbServe, 1), storetest.LateApply(time.Minute, storetest.ErrSpoiled)), 0)
		first.Change(quorum.ChangeDone)
		testbed.Rollout{Bed: through(r, cluster).Bed, Old: r.New, New: r.Old}.Change(quorum.ChangeDone)

		through(r, cluster).Change(quorum.ChangeJoined)
		cluster.loseUpdatesTo(old[0])
		through(r, cluster).Change(quorum.ChangeOld)
		cluster.loseUpdatesTo(0)

		time.Sleep(time.Until(arrival) - 14*time.Second)
		wait := startChange(through(r, cluster, 2), quorum.ChangeOpened)
		time.Sleep(13 * time.Second)
		holder, err := through(r, cluster, 1).LockerFor(r.Old).TryAcquire(t.Context(), "k", quorum.NoRenew())
		if wait(); err == nil {
			testbed.CheckSingleHolder(t, holder, b.LockerFor(r.New), 0)
		}
	})
}

// The first shard of store 0 loses its data at ChangeOpened.
func TestChangeFinishesAfterTheFirstShardLosesItsDataAtOpened(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{0, 3, 4}}}
		b.UseOnce(r.Old)
		cluster := &twoShards{Store: r.Memory[0], first: serves(t, b, 0)}
		through(r, cluster).Change(quorum.ChangeOpened)
		cluster.eraseFirst()
		if report, err := through(r, cluster).Attempt(quorum.ChangeDone, 5*time.Minute); err != nil || report.Stores[0].Stage != quorum.ChangeDone {
			t.Errorf("store 0 = %+v, %v", report.Stores[0], err)
		}
	})
}

// A run is interrupted during the raise. The first shard of store 0 then loses its data, and store 2 is down.
func TestChangeFinishesAfterTheFirstShardLosesItsStamp(t *testing.T) {
	testbed.InBubble(t, 6, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.OtherStores}
		b.UseOnce(r.Old)
		cluster := &twoShards{Store: r.Memory[0], first: serves(t, b, 0)}
		through(r, cluster).Change(quorum.ChangeJoined)
		first := through(r, cluster)
		first.Inject(testbed.OnVerb(storetest.VerbRaise, storetest.Fail(nil)), 3, 4, 5)
		_, _ = first.Attempt(quorum.ChangeDone, 17*time.Second)
		cluster.eraseFirst()
		if report, err := through(r, cluster, 2).Attempt(quorum.ChangeDone, 5*time.Minute); report.Stage != quorum.ChangeDone {
			t.Errorf("stopped at %v; store 0 = %+v, %v", report.Stage, report.Stores[0], err)
		}
	})
}

// A run that does not use stamps opens the new set but misses the first shard of store 0.
func TestSecondRunFinishesAnUnstampedOpeningThatMissedOneShard(t *testing.T) {
	testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
		r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{0, 3, 4}}}
		b.UseOnce(r.Old)
		r.Change(quorum.ChangeJoined)
		cluster := &twoShards{Store: r.Memory[0], first: serves(t, b, 0)}
		r.Change(quorum.ChangeOpened)                 // bypasses the first shard
		through(r, cluster).Change(quorum.ChangeDone) // gives up on store 0, which rejects two requests
		if report, err := through(r, cluster).Attempt(quorum.ChangeDone, 5*time.Minute); err != nil || report.Stores[0].Stage != quorum.ChangeDone {
			t.Errorf("store 0 = %+v, %v", report.Stores[0], err)
		}
	})
}
