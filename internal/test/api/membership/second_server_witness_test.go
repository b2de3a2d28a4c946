package membership_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// Both a and b know that c is superseded. The response of a arrives while c is examined again because of b.
func TestSecondSlowStoreDoesNotCompleteAQuorumWithASupersededServer(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		key, near := keyWithOrder(b, 2, 1, 0), b.LockerOf(withOtherC(b, emptyServer("c")))
		requireOneHolder(t, 2*time.Minute, 5*time.Second, near)
		v := distantView(b, 430*time.Millisecond, 400*time.Millisecond, 20*time.Millisecond)
		distant := b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), v.Members()...))
		acquired := make(chan *quorum.Lease, 1)
		time.AfterFunc(300*time.Millisecond, func() { // while the other client's requests are in flight
			lease, _ := near.TryAcquire(t.Context(), key)
			acquired <- lease
		})
		second, err := distant.TryAcquire(t.Context(), key, quorum.AskOrder(quorum.AllAtOnce))
		if holder := <-acquired; err == nil && holder != nil && holder.Err() == nil {
			t.Errorf("two holders, with tokens %d and %d", holder.Token(), second.Token())
		}
	})
}
