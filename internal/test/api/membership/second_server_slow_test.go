package membership_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// distantView returns the bed as a client sees it whose requests to the stores take the given times.
func distantView(b *testbed.Bed, latencies ...time.Duration) *testbed.Bed {
	v := b.View()
	for i, latency := range latencies {
		v.Inject(storetest.Always(storetest.Latency(latency)), i)
	}
	return v
}

// The second server is near its client, while a and b take 300 ms of the 1 s that a call may take.
func TestSecondServerOfADistantClientStartsAnotherQuarantine(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		distant := distantView(b, 300*time.Millisecond, 300*time.Millisecond)
		other := emptyServer("c")
		right, wrong := b.Locker(), b.LockerOf(withOtherC(distant, other))
		if _, err := wrong.List(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		b.AcquireAbove(right, "warm", 0)
		countHolders(t, "other", wrong)
		time.Sleep(5 * time.Second)
		key := keyWithOrder(b, 0, 2, 1)
		var holder *quorum.Lease
		acquired := make(chan struct{})
		time.AfterFunc(200*time.Millisecond, func() { // while the other client's requests are in flight
			defer close(acquired)
			holder, _ = right.TryAcquire(t.Context(), key)
		})
		second, err := wrong.TryAcquire(t.Context(), key, quorum.AskOrder(quorum.AllAtOnce))
		<-acquired
		if err == nil && holder != nil && holder.Err() == nil {
			t.Errorf("two holders, with tokens %d and %d", holder.Token(), second.Token())
		}
	})
}
