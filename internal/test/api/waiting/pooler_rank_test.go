package waiting_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// fixedRankStore reports the same rank in every rejection.
type fixedRankStore struct {
	*pooledStore
	rank int
}

func (s fixedRankStore) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	grant, err := s.pooledStore.Acquire(ctx, r)
	if refused, ok := errors.AsType[*quorum.RefusedError](err); ok {
		refused.Rank = s.rank
	}
	return grant, err
}

// The pause is proportional to the rank, and must not overflow.
func TestHugeRankBehindAPoolerDoesNotCauseRapidPolls(t *testing.T) {
	for _, rank := range []int{1e6, math.MaxInt32, math.MaxInt} {
		t.Run(fmt.Sprint("rank=", rank), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := newPoolerServer()
				holder, _ := server.connect(t, false)
				var holding sync.WaitGroup
				holding.Go(func() { timedLock()(t, holder, 14*time.Second) })
				time.Sleep(time.Second)
				store := fixedRankStore{&pooledStore{Store: server.store}, rank}
				store.detected.Store(true)
				waiter, links := storetest.NewProcess(t, []quorum.Store{store})
				links[0].Set(storetest.Always(storetest.Latency(time.Millisecond)))
				timedLock()(t, waiter, 0)
				holding.Wait()
				if n := len(links[0].Log(storetest.Verbs(storetest.VerbAcquire))); n > 30 {
					t.Errorf("a wait of 13s took %d requests, want at most 30", n)
				}
			})
		})
	}
}
