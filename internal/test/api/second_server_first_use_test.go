package api_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// The other deployment has been initialized, but has not granted a lock yet.
func TestServerOfAnUnusedDeploymentAdmitsNoSecondHolder(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *bed) {
		time.Sleep(time.Hour)
		c := emptyServer("c")
		staging := b.lockerOf(mustCombine(t, quorum.Consensus(), emptyServer("a"), emptyServer("b"), c))
		if err := staging.Init(t.Context()); err != nil {
			t.Fatal(err)
		}
		closeNow(t, staging)
		holder := must(t, b.locker(), b.keyWithOrder(0, 2, 1))
		checkSingleHolder(t, holder, b.lockerOf(b.withOtherC(c)), 0)
	})
}

// The set's first client has the address of b in the DSN of c.
func TestFirstClientThatListsAServerTwiceLeavesTheSetUsable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		b.inject(storetest.Always(storetest.Latency(time.Millisecond)), 1)
		wrong := b.lockerOf(b.withOtherC(&alias{b.memory[1], "c"}))
		countHolders(t, "other", wrong)
		closeNow(t, wrong)
		right, failed := b.locker(), 0
		for range 60 {
			failed += 1 - countHolders(t, "job", right)
			time.Sleep(5 * time.Second)
		}
		if err := right.Check(t.Context()); err != nil || failed > 0 {
			t.Errorf("%d of 60 calls of the correct client failed, and then Check returned %v", failed, err)
		}
	})
}
