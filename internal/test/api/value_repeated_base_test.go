package api_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
)

// duplicatedCompletion is a link that can deliver its latest CompleteValues request a second time.
type duplicatedCompletion struct {
	*memstore.Store
	scanErr error

	mu     sync.Mutex
	latest func()
}

func (s *duplicatedCompletion) HighestCounter(ctx context.Context, r quorum.Request) (int64, error) {
	if s.scanErr != nil {
		return 0, s.scanErr
	}
	return s.Store.HighestCounter(ctx, r)
}

func (s *duplicatedCompletion) CompleteValues(ctx context.Context, r quorum.Request, base int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = func() { _ = s.Store.CompleteValues(context.Background(), r, base) }
	return s.Store.CompleteValues(ctx, r, base)
}

func (s *duplicatedCompletion) deliverAgain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest()
}

// A store loses its data twice while the other stores are available. If their counters cannot be scanned,
// they report the same token bound both times, which must not make the two recoveries indistinguishable.
func TestCompletionOfAnEarlierRecoveryDoesNotHideDataLoss(t *testing.T) {
	for name, scanErr := range map[string]error{"scan succeeds": nil, "scan fails": errors.New("scan not permitted")} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBed(t, 3, quorum.Consensus(), memstore.Forgetful())
				defer b.settle()
				var links []*duplicatedCompletion
				for i, m := range b.memory {
					links = append(links, &duplicatedCompletion{Store: m, scanErr: scanErr})
					b.spoil[i].Replace(links[i])
				}
				locks := b.lockerFor(threeStores)
				if err := locks.Init(t.Context()); err != nil {
					t.Fatal(err)
				}
				lease := must(t, locks, "k")
				if err := lease.SetValue(t.Context(), "old"); err != nil {
					t.Fatal(err)
				}
				b.settle()
				b.down(2)
				if err := lease.SetValue(t.Context(), "new"); err != nil {
					t.Fatal(err)
				}
				b.settle()
				b.up(2)
				if err := lease.Release(t.Context()); err != nil {
					t.Fatal(err)
				}

				awaitRecovery := func() {
					for range 40 { // more than twice MaxTTL
						_, _ = locks.Value(t.Context(), "other")
						time.Sleep(time.Second)
					}
					r := quorum.Request{Key: "k", Set: fingerprintOf(b.set, 15*time.Second)}
					if _, complete, err := b.memory[0].SwapValue(t.Context(), r, "", ""); !complete || err != nil {
						t.Fatalf("after the recovery: complete = %v, %v", complete, err)
					}
				}
				b.memory[0].Restart(false)
				awaitRecovery()
				b.memory[0].Restart(false)
				links[0].deliverAgain()
				awaitRecovery()

				b.down(1)
				if got, err := must(t, locks, "k").Value(t.Context()); got != "new" || err != nil {
					t.Errorf("the next holder read %q, %v, want the last successful write", got, err)
				}
			})
		})
	}
}
