package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// The holder has the default TTL and cannot reach b. Both clients reach a.
func TestSecondServerDoesNotOverlapARenewedLease(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *bed) {
		b.inject(storetest.Always(storetest.Latency(100*time.Millisecond)), 0)
		cutOff := b.view()
		cutOff.down(1)
		holder := must(t, b.lockerOf(mustCombine(t, quorum.Consensus(), cutOff.members()...)), b.keyWithOrder(2, 1, 0))
		server := emptyServer("c")
		other := b.withOtherC(server)
		// The second server's clients come and go between the holder's readings of the numbers.
		begin := time.Now()
		for _, at := range []time.Duration{25 * time.Second, 35 * time.Second} {
			time.Sleep(time.Until(begin.Add(at)))
			l := b.lockerOf(other)
			countHolders(t, "other", l)
			closeNow(t, l)
		}
		time.Sleep(time.Until(begin.Add(58 * time.Second)))
		wrong := b.lockerOf(other)
		countHolders(t, "other", wrong)
		for ; time.Since(begin) < 2*time.Minute && !t.Failed(); time.Sleep(5 * time.Millisecond) {
			if state, _ := server.Inspect(t.Context(), b.request("job")); !state.Quarantine {
				checkSingleHolder(t, holder, wrong, 0)
			}
		}
	})
}
