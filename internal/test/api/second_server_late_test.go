package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
)

// The client accepts the other deployment's c before the pages of a and b arrive.
func TestDistantClientOfAnotherDeploymentsServerDoesNotQuarantineTheOtherStores(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *bed) {
		staging := newBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		staging.acquireAbove(staging.locker(), "first", 0)
		wrong := b.distantView(300*time.Millisecond, 300*time.Millisecond).withOtherC(staging.spoil[2])
		for range 2 {
			l := b.lockerOf(wrong)
			countHolders(t, "other", l)
			time.Sleep(5 * time.Second)
			closeNow(t, l)
		}
		if _, err := b.locker().TryAcquire(t.Context(), "job"); err != nil {
			t.Errorf("a wrong DSN for c has caused an outage, with disputes for %q: %v", b.disputes(), err)
		}
	})
}

// The other deployment's c is newer than this one's, and its a and b are older.
func TestDistantClientOfAnotherDeploymentsServerAdmitsNoSecondHolder(t *testing.T) {
	inUsedSet(t, func(t *testing.T, staging *bed) {
		b := newBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		right := b.locker()
		b.acquireAbove(right, "first", 0)
		staging.memory[2].Restart(false)
		requireOneHolder(t, 2*time.Minute, 5*time.Second, staging.locker())
		b.acquireAbove(right, "warm", 0)
		distant := b.distantView(300*time.Millisecond, 300*time.Millisecond)
		countHolders(t, "other", b.lockerOf(distant.withOtherC(staging.spoil[2])))
		time.Sleep(3 * time.Second)
		holder := must(t, right, b.keyWithOrder(0, 2, 1))
		checkSingleHolder(t, holder, b.lockerOf(b.withOtherC(staging.spoil[2])), 0)
	})
}
