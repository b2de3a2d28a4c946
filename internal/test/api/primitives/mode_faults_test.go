package primitives_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// checkPromotionKeepsALock fails the test unless the reader or its successor outlasts the TTL.
func checkPromotionKeepsALock(b *testbed.Bed, ctx context.Context, reader *quorum.Lease) {
	b.T.Helper()
	lease, err := reader.Promote(ctx)
	if err != nil {
		lease = reader
	}
	if time.Sleep(30 * time.Second); lease.Err() != nil {
		b.T.Errorf("Promote returned %v, and then: %v", err, lease.Err())
	}
	b.Heal(0, 1, 2)
}

func TestCanceledPromotionKeepsALock(t *testing.T) {
	for deadline := 5 * time.Millisecond; deadline < 40*time.Millisecond; deadline += 10 * time.Millisecond {
		t.Run(deadline.String(), func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				reader := testbed.Must(t, b.Locker(), "k", quorum.Shared())
				b.Inject(testbed.RespondsAfter(20*time.Millisecond), 0, 1, 2)
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				defer cancel()
				checkPromotionKeepsALock(b, ctx, reader)
			})
		})
	}
}

func TestPromotionOnSlowStoresKeepsALock(t *testing.T) {
	for age := time.Duration(0); age < 8*time.Second; age += time.Second {
		t.Run(age.String(), func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				b.Inject(testbed.RespondsAfter(1200*time.Millisecond), 0, 1, 2)
				reader := testbed.Must(t, b.Locker(), "k", quorum.Shared())
				time.Sleep(age)
				checkPromotionKeepsALock(b, t.Context(), reader)
			})
		})
	}
}

func TestDemotionSurvivesABriefOutage(t *testing.T) {
	faults := map[string]storetest.Fault{
		"refused":        testbed.RefuseConnection,
		"hung":           storetest.Hang(),
		"responses lost": storetest.DropReply(context.DeadlineExceeded),
	}
	for name, fault := range faults {
		for renewal, options := range map[string][]quorum.Option{"renewed": nil, "NoRenew": {quorum.NoRenew()}} {
			t.Run(name+", "+renewal, func(t *testing.T) {
				testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
					lease := testbed.Must(t, b.Locker(), "k", options...)
					b.Inject(storetest.Always(fault), 0, 1, 2)
					time.AfterFunc(50*time.Millisecond, func() { b.Heal(0, 1, 2) })
					if err := lease.Demote(t.Context()); err != nil {
						t.Fatal(err)
					}
					testbed.Must(t, b.Locker(), "k", quorum.Shared(), quorum.Wait(0))
				})
			})
		}
	}
}

func TestDemotionOfANewLeaseSurvivesOneFailure(t *testing.T) {
	for name, fail := range map[string]func(b *testbed.Bed, store int){
		"refused":   func(b *testbed.Bed, store int) { b.Inject(storetest.Always(testbed.RefuseConnection), store) },
		"hung":      func(b *testbed.Bed, store int) { b.Hang(store) },
		"data lost": func(b *testbed.Bed, store int) { b.Memory[store].Restart(false) },
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				first := b.QueryOrder("k")[0]
				lease := testbed.Must(t, b.Locker(), "k")
				fail(b, first)
				if err := lease.Demote(t.Context()); err != nil {
					t.Fatal(err)
				}
				b.CheckSurvivesOutage(lease, first)
			})
		})
	}
}

func TestDemotionSucceedsOnSlowStores(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		lease := b.Take(b.Locker(), "k")
		b.Inject(testbed.RespondsAfter(1200*time.Millisecond), 0, 1, 2)
		if err := lease.Demote(t.Context()); err != nil {
			t.Error(err)
		}
		b.Heal(0, 1, 2)
	})
}
