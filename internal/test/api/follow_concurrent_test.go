package api_test

import (
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// The second call replaces the change while the lease is still collecting votes from the added stores.
func TestConcurrentCallsOfDuringChangeAdmitNoSecondHolder(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		mistyped, corrected := rollout{b.view(), r.old, r.new}, rollout{b.view(), r.old, r.new}
		mistyped.hang(3, 4, 5)
		l := mistyped.client()
		holder := must(t, l, "k")
		r.advance(0, quorum.ChangeJoining)

		for _, i := range r.new.stores {
			corrected.spoil[i].Set(onVerb(storetest.VerbAcquire, storetest.Fail(nil)), storetest.Always(storetest.Latency(10*time.Millisecond)))
		}
		to := corrected.lockerFor(r.new)
		var calls sync.WaitGroup
		for range 2 {
			calls.Go(func() {
				result, err := quorum.DuringChange(t.Context(), l, to)
				if err != nil {
					t.Error(err)
				}
				_ = result.Close(t.Context())
			})
			time.Sleep(1500 * time.Millisecond)
		}
		calls.Wait()
		corrected.down(3, 4, 5)

		r.advance(0, quorum.ChangeOpened)
		other := must(t, b.lockerFor(r.new), "k")
		if holder.Err() == nil {
			t.Errorf("two holders, with tokens %d and %d", holder.Token(), other.Token())
		}
	})
}
