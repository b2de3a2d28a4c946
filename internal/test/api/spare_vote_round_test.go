package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

func TestExtendAwaitsTheRequestForASpareVote(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		ranked := b.queryOrder("k")
		lease := must(t, b.locker(quorum.AskOrder(quorum.QuorumAtOnce)), "k")
		b.inject(respondsAfter(80*time.Millisecond), ranked[2])
		time.Sleep(210 * time.Millisecond)
		b.memory[ranked[0]].Restart(false)
		if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
			t.Error(err)
		}
	})
}
