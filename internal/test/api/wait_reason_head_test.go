package api_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// Two readers wait in the stores' queues, and a writer waits locally behind them. The first reader
// gives up shortly after the stores have failed or recovered.
func TestWaitersReportTheCurrentReasonAfterTheFirstHasLeft(t *testing.T) {
	for _, outageEnds := range []bool{false, true} {
		for leaves := 5100 * time.Millisecond; leaves < 7100*time.Millisecond; leaves += 200 * time.Millisecond {
			t.Run(fmt.Sprintf("outage ends=%v/%v", outageEnds, leaves), func(t *testing.T) {
				inBubble(t, 3, func(t *testing.T, b *bed) {
					must(t, b.lockerFor(threeStores), "k")
					b.settle()
					waiting := b.view()
					l := waiting.lockerFor(threeStores)
					up := func() { waiting.inject(storetest.Always(storetest.Latency(10*time.Millisecond)), 0, 1, 2) }
					first := func(c storetest.Call) bool { return strings.Contains(c.Request.Label, "reader0") }
					down := func() { // the first reader needs a timeout to notice the outage
						for _, s := range waiting.spoil {
							s.Set(storetest.On(first, storetest.Hang()), storetest.Always(storetest.Fail(nil)))
						}
					}
					want, wrong := quorum.ErrNoQuorum, quorum.ErrHeld
					if up(); outageEnds {
						want, wrong = wrong, want
						time.AfterFunc(time.Second, down)
						time.AfterFunc(5*time.Second, up)
					} else {
						time.AfterFunc(5*time.Second, down)
					}
					var readers sync.WaitGroup
					defer func() { readers.Wait(); time.Sleep(time.Minute) }()
					for i, wait := range []time.Duration{leaves, 2 * time.Minute} {
						readers.Go(func() {
							_, _ = l.Acquire(t.Context(), "k", quorum.Shared(), quorum.Label(fmt.Sprint("reader", i)), quorum.Wait(wait))
						})
						time.Sleep(time.Millisecond)
					}
					if _, err := l.Acquire(t.Context(), "k", quorum.Wait(time.Minute)); !errors.Is(err, want) || errors.Is(err, wrong) {
						t.Errorf("Acquire = %v, want %v", err, want)
					}
				})
			})
		}
	}
}
