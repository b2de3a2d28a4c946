package api_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// respondsAfter makes a store execute each request halfway through a round trip of d.
func respondsAfter(d time.Duration) storetest.Rule {
	return storetest.Always(storetest.Latency(d/2), storetest.LateReply(d/2))
}

// checkPromotionKeepsALock fails the test unless the reader or its successor outlasts the TTL.
func (b *bed) checkPromotionKeepsALock(ctx context.Context, reader *quorum.Lease) {
	b.t.Helper()
	lease, err := reader.Promote(ctx)
	if err != nil {
		lease = reader
	}
	if time.Sleep(30 * time.Second); lease.Err() != nil {
		b.t.Errorf("Promote returned %v, and then: %v", err, lease.Err())
	}
	b.heal(0, 1, 2)
}

func TestCanceledPromotionKeepsALock(t *testing.T) {
	for deadline := 5 * time.Millisecond; deadline < 40*time.Millisecond; deadline += 10 * time.Millisecond {
		t.Run(deadline.String(), func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				reader := must(t, b.locker(), "k", quorum.Shared())
				b.inject(respondsAfter(20*time.Millisecond), 0, 1, 2)
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				defer cancel()
				b.checkPromotionKeepsALock(ctx, reader)
			})
		})
	}
}

func TestPromotionOnSlowStoresKeepsALock(t *testing.T) {
	for age := time.Duration(0); age < 8*time.Second; age += time.Second {
		t.Run(age.String(), func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				b.inject(respondsAfter(1200*time.Millisecond), 0, 1, 2)
				reader := must(t, b.locker(), "k", quorum.Shared())
				time.Sleep(age)
				b.checkPromotionKeepsALock(t.Context(), reader)
			})
		})
	}
}

func TestDemotionSurvivesABriefOutage(t *testing.T) {
	faults := map[string]storetest.Fault{
		"refused":        refuseConnection,
		"hung":           storetest.Hang(),
		"responses lost": storetest.DropReply(context.DeadlineExceeded),
	}
	for name, fault := range faults {
		for renewal, options := range map[string][]quorum.Option{"renewed": nil, "NoRenew": {quorum.NoRenew()}} {
			t.Run(name+", "+renewal, func(t *testing.T) {
				inBubble(t, 3, func(t *testing.T, b *bed) {
					lease := must(t, b.locker(), "k", options...)
					b.inject(storetest.Always(fault), 0, 1, 2)
					time.AfterFunc(50*time.Millisecond, func() { b.heal(0, 1, 2) })
					if err := lease.Demote(t.Context()); err != nil {
						t.Fatal(err)
					}
					must(t, b.locker(), "k", quorum.Shared(), quorum.Wait(0))
				})
			})
		}
	}
}

func TestDemotionOfANewLeaseSurvivesOneFailure(t *testing.T) {
	for name, fail := range map[string]func(b *bed, store int){
		"refused":   func(b *bed, store int) { b.inject(storetest.Always(refuseConnection), store) },
		"hung":      func(b *bed, store int) { b.hang(store) },
		"data lost": func(b *bed, store int) { b.memory[store].Restart(false) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				first := b.queryOrder("k")[0]
				lease := must(t, b.locker(), "k")
				fail(b, first)
				if err := lease.Demote(t.Context()); err != nil {
					t.Fatal(err)
				}
				b.checkSurvivesOutage(lease, first)
			})
		})
	}
}

func TestDemotionSucceedsOnSlowStores(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		lease := b.take(b.locker(), "k")
		b.inject(respondsAfter(1200*time.Millisecond), 0, 1, 2)
		if err := lease.Demote(t.Context()); err != nil {
			t.Error(err)
		}
		b.heal(0, 1, 2)
	})
}
