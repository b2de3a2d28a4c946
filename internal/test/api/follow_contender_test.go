package api_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// The added stores fail briefly, and contenders query them before the holder does. A contender that
// an old store has rejected must not raise their counters.
func TestRejectedContenderGetsNoVoteFromAddedStoresThatFailedBefore(t *testing.T) {
	inBubble(t, 6, func(t *testing.T, b *bed) {
		r := rollout{b, threeStores, otherStores}
		holder, others := rollout{b.view(), r.old, r.new}, rollout{b.view(), r.old, r.new}
		for _, s := range holder.spoil {
			s.Pretend(func(l *quorum.Limits) { l.Doubles = true })
		}
		lease := must(t, holder.client(), "k")
		b.settle()
		holder.inject(refuseConnections(), r.new.stores...)
		r.advance(0, quorum.ChangeJoining)
		others.inject(refuseConnections(), r.new.stores...)
		contenders := []*quorum.Locker{others.client(), others.client(), others.client()}
		for n, l := range contenders {
			_, _ = l.TryAcquire(t.Context(), fmt.Sprint("other", n))
		}
		b.settle()
		others.heal(r.new.stores...)
		for _, l := range contenders {
			if _, err := l.TryAcquire(t.Context(), "k"); err == nil {
				t.Fatal("a contender acquired the held lock")
			}
		}
		synctest.Wait()
		for _, i := range r.new.stores {
			for _, c := range others.spoil[i].Log(storetest.Verbs(storetest.VerbAcquire)) {
				if c.Request.Key == "k" && c.Done && c.Err == nil {
					t.Errorf("added store %d granted a vote to a contender that the old stores rejected", i)
				}
			}
		}
		holder.heal(r.new.stores...)
		time.Sleep(3 * time.Second)
		r.advance(20*time.Second, quorum.ChangeDone)
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}
