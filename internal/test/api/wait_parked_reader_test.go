package api_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// Two stores have failed recently, so the second reader gives up on them, and is parked, before its
// calls time out. The stores recover meanwhile, and the rollback leaves tombstones there.
func TestReaderParkedBeforeAnyRejectionIsNotRejectedByItsOwnTombstones(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		ranked, l := b.queryOrder("k"), b.locker()
		warmUp := must(t, l, "k")
		b.settle()
		_ = warmUp.Release(t.Context())
		b.settle()
		b.inject(storetest.On(lockCalls, storetest.Hang()), ranked[1], ranked[2])
		_, _ = l.TryAcquire(t.Context(), "other")
		time.Sleep(100 * time.Millisecond)
		b.inject(storetest.On(lockCalls, storetest.Hang()), ranked[0])
		time.AfterFunc(900*time.Millisecond, func() { b.inject(storetest.Always(storetest.Latency(10*time.Millisecond)), 0, 1, 2) })
		go func() {
			if first, err := l.Acquire(t.Context(), "k", quorum.Shared()); err == nil {
				_ = first.Release(t.Context())
			}
		}()
		time.Sleep(time.Millisecond)
		if _, err := l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Wait(12*time.Second)); err != nil {
			t.Errorf("all stores have worked for ten seconds and no writer exists, but Acquire = %v", err)
		}
		time.Sleep(time.Minute)
	})
}

// The stores grant the second reader's first request, but the responses are lost, and then the
// stores are unreachable until the reader has given up. It never gets a ticket.
func TestParkedReaderWithoutATicketRollsBackWhenItGivesUp(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		l := b.locker(quorum.TTL(30 * time.Second))
		b.acquireAbove(l, "k", 0)
		firstOfSecond := func(c storetest.Call) bool {
			return c.Verb == storetest.VerbAcquire && c.Request.Owner.Attempt == 1 && strings.Contains(c.Request.Label, "second")
		}
		for _, s := range b.spoil {
			others := func(c storetest.Call) bool { return lockCalls(c) && !firstOfSecond(c) }
			s.Set(storetest.On(firstOfSecond, storetest.DropReply(nil)),
				storetest.On(others, storetest.Latency(10*time.Millisecond), refuseConnections().Faults[0]))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 80*time.Millisecond)
		defer cancel()
		go func() { _, _ = l.Acquire(ctx, "k", quorum.Shared()) }()
		time.Sleep(time.Millisecond)
		if _, err := l.Acquire(ctx, "k", quorum.Shared(), quorum.Label("second")); err == nil {
			t.Fatal("Acquire succeeded during the outage")
		}
		b.heal(0, 1, 2)
		if _, err := b.locker().Acquire(t.Context(), "k", quorum.Wait(10*time.Second)); err != nil {
			t.Errorf("all stores have worked for ten seconds and nobody holds the lock, but Acquire = %v", err)
		}
	})
}
