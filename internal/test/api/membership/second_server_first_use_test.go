package membership_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// The other deployment has been initialized, but has not granted a lock yet.
func TestServerOfAnUnusedDeploymentAdmitsNoSecondHolder(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		time.Sleep(time.Hour)
		c := emptyServer("c")
		staging := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), emptyServer("a"), emptyServer("b"), c))
		if err := staging.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		closeNow(t, staging)
		holder := testbed.Must(t, b.Locker(), keyWithOrder(b, 0, 2, 1))
		testbed.CheckSingleHolder(t, holder, b.LockerOf(withOtherC(b, c)), 0)
	})
}

// The set's first client has the address of b in the DSN of c.
func TestFirstClientThatListsAServerTwiceLeavesTheSetUsable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		b.Inject(storetest.Always(storetest.Latency(time.Millisecond)), 1)
		wrong := b.LockerOf(withOtherC(b, &testbed.Alias{Store: b.Memory[1], As: "c"}))
		countHolders(t, "other", wrong)
		closeNow(t, wrong)
		right, failed := b.Locker(), 0
		for range 60 {
			failed += 1 - countHolders(t, "job", right)
			time.Sleep(5 * time.Second)
		}
		if err := right.Check(t.Context()); err != nil || failed > 0 {
			t.Errorf("%d of 60 calls of the correct client failed, and then Check returned %v", failed, err)
		}
	})
}
