package api_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// checkSplitVoteHasAWinner makes two new Lockers try a free lock simultaneously. One gets the vote
// of the first store and the other that of the second. hung lists positions in the query order.
func checkSplitVoteHasAWinner(t *testing.T, stores int, hung ...int) {
	inBubble(t, stores, func(t *testing.T, b *bed) {
		b.acquireAbove(b.locker(), "other", 0)
		ranked := b.queryOrder("k")
		var errs [2]error
		var clients sync.WaitGroup
		for n, latencies := range [2][2]time.Duration{{time.Millisecond, 2 * time.Millisecond}, {5 * time.Millisecond, time.Millisecond}} {
			v := b.view()
			for position, latency := range latencies {
				v.inject(storetest.Always(storetest.Latency(latency)), ranked[position])
			}
			for _, position := range hung {
				v.hang(ranked[position])
			}
			l := b.lockerOf(mustCombine(t, quorum.Consensus(), v.members()...))
			defer func() { _ = l.Close(context.Background()) }()
			clients.Go(func() { _, errs[n] = l.TryAcquire(t.Context(), "k") })
		}
		clients.Wait()
		if errs[0] != nil && errs[1] != nil {
			t.Errorf("the lock is free and a quorum works, but both attempts failed:\n%v", errors.Join(errs[:]...))
		}
	})
}

// Both clients wait for the hung store, so the loser's vote is no longer recent when the winner retries.
func TestSplitVoteOfNewLockersHasAWinnerWhileAStoreHangs(t *testing.T) {
	checkSplitVoteHasAWinner(t, 3, 2)
}
