package membership_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
)

// The client accepts the other deployment's c before the pages of a and b arrive.
func TestDistantClientOfAnotherDeploymentsServerDoesNotQuarantineTheOtherStores(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		staging := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		staging.AcquireAbove(staging.Locker(), "first", 0)
		wrong := withOtherC(distantView(b, 300*time.Millisecond, 300*time.Millisecond), staging.Spoil[2])
		for range 2 {
			l := b.LockerOf(wrong)
			countHolders(t, "other", l)
			time.Sleep(5 * time.Second)
			closeNow(t, l)
		}
		if _, err := b.Locker().TryAcquire(t.Context(), "job"); err != nil {
			t.Errorf("a wrong DSN for c has caused an outage, with disputes for %q: %v", disputes(b), err)
		}
	})
}

// The other deployment's c is newer than this one's, and its a and b are older.
func TestDistantClientOfAnotherDeploymentsServerAdmitsNoSecondHolder(t *testing.T) {
	inUsedSet(t, func(t *testing.T, staging *testbed.Bed) {
		b := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		right := b.Locker()
		b.AcquireAbove(right, "first", 0)
		staging.Memory[2].Restart(false)
		requireOneHolder(t, 2*time.Minute, 5*time.Second, staging.Locker())
		b.AcquireAbove(right, "warm", 0)
		distant := distantView(b, 300*time.Millisecond, 300*time.Millisecond)
		countHolders(t, "other", b.LockerOf(withOtherC(distant, staging.Spoil[2])))
		time.Sleep(3 * time.Second)
		holder := testbed.Must(t, right, keyWithOrder(b, 0, 2, 1))
		testbed.CheckSingleHolder(t, holder, b.LockerOf(withOtherC(b, staging.Spoil[2])), 0)
	})
}
