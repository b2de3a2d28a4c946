package api_test

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// The stores fail between the first attempts of two readers, so the second gets no ticket. The first
// gives up before it notices the outage.
func TestReaderWithoutATicketReportsAnOutageAfterTheFirstHasLeft(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		holder := must(t, b.lockerFor(threeStores), "k")
		b.settle()
		waiting := b.view()
		l := waiting.lockerFor(threeStores)
		second := func(c storetest.Call) bool { return strings.Contains(c.Request.Label, "second") }
		for _, s := range waiting.spoil {
			s.Set(storetest.On(second, storetest.Latency(30*time.Millisecond), storetest.Fail(nil)), storetest.Always(storetest.Latency(10*time.Millisecond)))
		}
		time.AfterFunc(400*time.Millisecond, func() {
			waiting.inject(storetest.Always(storetest.Fail(nil)), 0, 1, 2)
		})
		time.AfterFunc(2*time.Second, func() { _ = holder.Release(t.Context()) })
		var waiters sync.WaitGroup
		waiters.Go(func() { _, _ = l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Wait(500*time.Millisecond)) })
		for i, options := range [][]quorum.Option{{quorum.Shared(), quorum.Label("second")}, nil} {
			time.Sleep(time.Millisecond)
			waiters.Go(func() {
				wait := time.Minute - time.Duration(i)*time.Second
				if _, err := l.Acquire(t.Context(), "k", append(options, quorum.Wait(wait))...); !errors.Is(err, quorum.ErrNoQuorum) {
					t.Errorf("the lock is free and every store has failed for a minute, but waiter %d got %v", i, err)
				}
			})
		}
		waiters.Wait()
		waiting.heal(0, 1, 2)
		time.Sleep(time.Minute)
	})
}
