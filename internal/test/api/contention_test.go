package api_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func TestHeldLockIsNotAnOutageWhileASlowStoreMayRespond(t *testing.T) {
	for name, options := range map[string][]quorum.Option{
		"one attempt":  {quorum.Wait(0)},
		"FailOnOutage": {quorum.FailOnOutage(), quorum.Wait(2 * time.Second)},
	} {
		for n := range 12 { // the keys differ in the order of their stores
			inBubble(t, 3, func(t *testing.T, b *bed) {
				key, l := fmt.Sprint("k", n), b.locker()
				must(t, l, "for the latency estimates")
				must(t, b.locker(), key)
				b.settle()
				b.spoil[0].Set(storetest.Always(storetest.Fail(nil)))
				b.spoil[1].Set(storetest.Always(storetest.Latency(300 * time.Millisecond)))
				if _, err := l.Acquire(t.Context(), key, options...); !errors.Is(err, quorum.ErrHeld) {
					t.Errorf("%s: %v, want ErrHeld", name, err)
				}
			})
		}
	}
}

func TestContendersSeeNoOutageWhileAQuorumResponds(t *testing.T) {
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		n := 2 + random.IntN(4)
		inBubble(t, n, func(t *testing.T, b *bed) {
			down := random.IntN((n + 1) / 2)
			for i, s := range b.spoil {
				delay := time.Duration(1+random.IntN(40)) * time.Millisecond
				if s.Set(storetest.Always(storetest.Latency(delay), storetest.LateReply(delay))); i < down {
					s.Set(storetest.Always(storetest.Latency(delay), storetest.Fail(nil)))
				}
			}
			var clients sync.WaitGroup
			for range 3 {
				l := b.locker(quorum.FailOnOutage(), quorum.AskOrder(quorum.Order(random.IntN(4))))
				wait := quorum.Wait(time.Duration(random.IntN(3)) * time.Minute)
				clients.Go(func() {
					for range 3 {
						err := l.Do(t.Context(), "k", func(context.Context, *quorum.Lease) error { return nil }, wait)
						if err != nil && !errors.Is(err, quorum.ErrHeld) {
							t.Errorf("seed %d, %d of %d stores down: %v", seed, down, n, err)
						}
					}
				})
			}
			clients.Wait()
		})
	}
}
