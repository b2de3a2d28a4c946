package waiting_test

import (
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// The clients start together, but reach the store that assigns tickets late and in reverse order, so
// they first queue in the other stores with provisional tickets. Each acquires the lock three times.
func TestBurstOfWaitersLeavesNoFreeLockUnused(t *testing.T) {
	const (
		clients, rounds = 16, 3
		hold            = time.Millisecond
		latency         = 100 * time.Microsecond
		longestHandover = 10 * latency
	)
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		held := testbed.Must(t, b.Locker(), "k")
		var (
			all      sync.WaitGroup
			mu       sync.Mutex
			released time.Time
			grants   int
		)
		release := func(lease *quorum.Lease) {
			mu.Lock()
			released = time.Now()
			mu.Unlock()
			if err := lease.Release(t.Context()); err != nil {
				t.Error(err)
			}
		}
		for n := range clients {
			connect := 100*time.Millisecond - time.Duration(n)*time.Millisecond
			l := b.LockerOf(setWithLateFirstRequest(b, "k", connect, latency))
			all.Go(func() {
				for round := range rounds {
					lease, err := l.Acquire(t.Context(), "k", quorum.Wait(time.Minute))
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					if unused := time.Since(released); unused > longestHandover {
						t.Errorf("the lock was unused for %v before grant %d, want at most %v", unused, grants, longestHandover)
					}
					if grants/clients != round {
						t.Errorf("client %d got grant %d in round %d, want every client to get one in each round", n, grants, round)
					}
					grants++
					mu.Unlock()
					time.Sleep(hold)
					release(lease)
				}
			})
			time.Sleep(latency / 10) // equal tickets would be ordered by random IDs
		}
		time.Sleep(200 * time.Millisecond)
		release(held)
		all.Wait()
	})
}

// setWithLateFirstRequest returns one client's view of the bed's stores. Its requests take the given latency,
// except that the first Acquire takes connect to reach the store that is queried first for key.
func setWithLateFirstRequest(b *testbed.Bed, key string, connect, latency time.Duration) *quorum.CombinedStore {
	requests := storetest.Verbs(storetest.VerbAcquire, storetest.VerbExtend, storetest.VerbRelease)
	var links []quorum.Store
	for i, store := range b.Members() {
		late := func(c storetest.Call) bool {
			return i == b.QueryOrder(key)[0] && c.Verb == storetest.VerbAcquire && c.N == 1
		}
		link := storetest.Spoil(store, storetest.On(late, storetest.Latency(connect)), storetest.On(requests, storetest.Latency(latency)))
		b.T.Cleanup(link.Close)
		links = append(links, link)
	}
	return testbed.MustCombine(b.T, quorum.Consensus(), links...)
}
