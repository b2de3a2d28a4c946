package api_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// The first request of the second reader to each store has an unknown outcome, so the reader gets
// no ticket and its rollback leaves tombstones. All later requests succeed.
func TestParkedReaderIsNotRejectedByItsOwnTombstones(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		holder := must(t, b.locker(), "k")
		b.settle()
		waiting := b.view()
		l := b.lockerOf(mustCombine(t, quorum.Consensus(), waiting.members()...))
		for _, s := range waiting.spoil {
			var failed atomic.Bool
			once := func(c storetest.Call) bool { return strings.Contains(c.Request.Label, "second") && !failed.Swap(true) }
			s.Set(storetest.On(once, storetest.Fail(nil)), storetest.Always(storetest.Latency(10*time.Millisecond)))
		}
		time.AfterFunc(2*time.Second, func() { _ = holder.Release(t.Context()) })
		go func() { _, _ = l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Wait(time.Second)) }()
		time.Sleep(time.Millisecond)
		if _, err := l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Label("second"), quorum.Wait(12*time.Second)); err != nil {
			t.Errorf("all stores work and the lock has been free for ten seconds, but Acquire = %v", err)
		}
	})
}
