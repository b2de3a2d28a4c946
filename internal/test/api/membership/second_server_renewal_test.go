package membership_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// The holder has the default TTL and cannot reach b. Both clients reach a.
func TestSecondServerDoesNotOverlapARenewedLease(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		b.Inject(storetest.Always(storetest.Latency(100*time.Millisecond)), 0)
		cutOff := b.View()
		cutOff.Down(1)
		holder := testbed.Must(t, b.LockerOf(testbed.MustCombine(t, quorum.Consensus(), cutOff.Members()...)), keyWithOrder(b, 2, 1, 0))
		server := emptyServer("c")
		other := withOtherC(b, server)
		// The second server's clients come and go between the holder's readings of the numbers.
		begin := time.Now()
		for _, at := range []time.Duration{25 * time.Second, 35 * time.Second} {
			time.Sleep(time.Until(begin.Add(at)))
			l := b.LockerOf(other)
			countHolders(t, "other", l)
			closeNow(t, l)
		}
		time.Sleep(time.Until(begin.Add(58 * time.Second)))
		wrong := b.LockerOf(other)
		countHolders(t, "other", wrong)
		for ; time.Since(begin) < 2*time.Minute && !t.Failed(); time.Sleep(5 * time.Millisecond) {
			if state, _ := server.Inspect(t.Context(), b.Request("job")); !state.Quarantine {
				testbed.CheckSingleHolder(t, holder, wrong, 0)
			}
		}
	})
}
