package waiting_test

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// voterAndSpare returns a store that has voted for a new lease, and the one that has not.
func voterAndSpare(lease *quorum.Lease) (voter, spare int) {
	spare = slices.IndexFunc(lease.Votes(), func(v quorum.Vote) bool { return v.Token == 0 })
	return (spare + 1) % 3, spare
}

// One attempt of a distant client occupies the spare store just when the holder requests its vote.
func TestLeaseSurvivesAFaultAfterAnAttemptOccupiedItsSpareStore(t *testing.T) {
	for name, fail := range map[string]func(*testbed.Bed, int){
		"refuse":  func(b *testbed.Bed, i int) { b.Down(i) },
		"hang":    func(b *testbed.Bed, i int) { b.Hang(i) },
		"restart": func(b *testbed.Bed, i int) { b.Memory[i].Restart(false) },
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				b.UseOnce(testbed.ThreeStores)
				distant := b.View()
				distant.Inject(storetest.Always(storetest.Latency(30*time.Millisecond), storetest.LateReply(30*time.Millisecond)), 0, 1, 2)
				poller, lease := distant.LockerFor(testbed.ThreeStores), testbed.Must(t, b.LockerFor(testbed.ThreeStores), "k")
				voter, _ := voterAndSpare(lease)
				time.Sleep(150 * time.Millisecond)
				if _, err := poller.TryAcquire(t.Context(), "k", quorum.AskOrder(quorum.AllAtOnce)); !errors.Is(err, quorum.ErrHeld) {
					t.Fatalf("got %v, want ErrHeld", err)
				}
				time.Sleep(2 * time.Second)
				fail(b, voter)
				for range 3 {
					_, _ = poller.TryAcquire(t.Context(), "k")
				}
				if time.Sleep(20 * time.Second); lease.Err() != nil {
					t.Error(lease.Err())
				}
				b.Heal(voter)
			})
		})
	}
}

// A client that cannot release its attempt leaves a vote behind.
func TestRepairsOfAnOccupiedStoreAreBounded(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.UseOnce(testbed.ThreeStores)
		own, other := b.View(), b.View()
		lease := testbed.Must(t, own.LockerFor(testbed.ThreeStores), "k")
		_, spare := voterAndSpare(lease)
		var repairs atomic.Int32
		own.Inject(testbed.OnVerb(storetest.VerbAcquire, storetest.Do(func() { repairs.Add(1) })), spare)
		other.Inject(testbed.OnVerb(storetest.VerbRelease, testbed.RefuseConnection), 0, 1, 2)
		_, _ = other.LockerFor(testbed.ThreeStores).TryAcquire(t.Context(), "k", quorum.AskOrder(quorum.AllAtOnce))
		if time.Sleep(14 * time.Second); repairs.Load() < 8 || repairs.Load() > 30 {
			t.Errorf("%d repairs, want 8 to 30", repairs.Load())
		}
		other.Heal(0, 1, 2)
	})
}

// The previous holder could not release one vote, which outlasts many renewals of the next.
func TestOccupiedStoreCausesNoExtraRenewalAndVotesOnceItIsFree(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.UseOnce(testbed.ThreeStores)
		own, other := b.View(), b.View()
		previous := testbed.Must(t, other.LockerFor(testbed.ThreeStores), "k", quorum.AskOrder(quorum.AllAtOnce))
		b.Settle()
		other.Down(2)
		_ = previous.Release(t.Context())
		var renewals atomic.Int32
		own.Inject(testbed.OnVerb(storetest.VerbExtend, storetest.Do(func() { renewals.Add(1) })), 0)
		lease := testbed.Must(t, own.LockerFor(testbed.ThreeStores), "k", quorum.TTL(3*time.Second))
		if time.Sleep(16 * time.Second); renewals.Load() > 17 {
			t.Errorf("%d renewals, want at most one a second and a confirmation", renewals.Load())
		}
		b.CheckSurvivesOutage(lease, 1)
		other.Heal(2)
	})
}

// The spare store's counter is ahead because of a later holder, which the lease cannot tell from failed attempts.
// Only the store from which the Force has removed its vote can.
func TestNewLeaseEndsAfterAForceThatMissedOneOfItsStores(t *testing.T) {
	for name, c := range map[string]struct {
		fault       storetest.Fault
		lasts, then time.Duration
	}{
		"the store is slow":                   {storetest.Latency(150 * time.Millisecond), 6 * time.Second, 0},
		"the store misses one renewal":        {storetest.Fail(nil), 6 * time.Second, 5 * time.Second},
		"the store hangs during one renewal":  {storetest.Hang(), 7 * time.Second, 5 * time.Second},
		"the store is down for almost MaxTTL": {testbed.RefuseConnection, 14 * time.Second, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				b.UseOnce(testbed.ThreeStores)
				own, operator := b.View(), b.View()
				lease := testbed.Must(t, own.LockerFor(testbed.ThreeStores), "k")
				voter, spare := voterAndSpare(lease)
				time.Sleep(100 * time.Millisecond)
				operator.Down(3 - voter - spare)
				testbed.ForceAndRelease(t, operator.LockerFor(testbed.ThreeStores))
				own.Inject(storetest.Always(c.fault), voter)
				time.Sleep(c.lasts)
				own.Heal(voter)
				time.Sleep(c.then)
				testbed.CheckForcedOut(t, lease)
			})
		})
	}
}
