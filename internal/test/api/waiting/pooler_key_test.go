package waiting_test

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// asyncPooledStore is a pooledStore that implements [quorum.Async].
type asyncPooledStore struct{ *pooledStore }

func (s asyncPooledStore) Begin(c *quorum.Call) bool {
	go (&testbed.AsyncStore{Store: s.Store}).Carry(c) // exits once the call has ended
	return true
}

func TestOnlyKeysThatMissNotificationsArePolledFaster(t *testing.T) {
	for name, wrap := range map[string]func(*pooledStore) quorum.Store{
		"synchronous":  func(s *pooledStore) quorum.Store { return s },
		"asynchronous": func(s *pooledStore) quorum.Store { return asyncPooledStore{s} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := newPoolerServer()
				holder, _ := server.connect(t, false)
				store := &pooledStore{Store: server.store}
				store.detected.Store(true)
				waiter, links := storetest.NewProcess(t, []quorum.Store{wrap(store)})
				requests := func() int { return len(links[0].Log(storetest.Verbs(storetest.VerbAcquire))) }
				polls := func(key string) int {
					defer testbed.Must(t, holder, key).Release(t.Context())
					before := requests()
					if _, err := waiter.Acquire(t.Context(), key, quorum.Wait(300*time.Millisecond)); !errors.Is(err, quorum.ErrHeld) {
						t.Errorf("Acquire(%q) = %v, want ErrHeld", key, err)
					}
					return requests() - before
				}
				if fast, slow := polls("k"), polls("other"); fast < 2*slow {
					t.Errorf("the key that misses notifications took %d requests and another %d, want at least twice as many", fast, slow)
				}
			})
		})
	}
}

// pgstore stops reporting missed notifications when they arrive again.
func TestPostponedLoopDoesNotDelayOtherGoroutinesAfterFastPollingEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := newPoolerServer()
		defer server.keepBusy(t, 2, timedLock(quorum.Shared()), 70*time.Millisecond)()
		defer server.keepBusy(t, 2, timedLock(quorum.Shared()), 110*time.Millisecond)()
		store := &pooledStore{Store: server.store}
		store.detected.Store(true)
		locks, _ := storetest.NewProcess(t, []quorum.Store{store}, quorum.Backoff(10*time.Millisecond, 50*time.Millisecond))
		timedLock()(t, locks, 2*time.Second)
		time.Sleep(900 * time.Millisecond) // the readers return
		var loop sync.WaitGroup
		loop.Go(func() { timedLock()(t, locks, 0) })
		time.Sleep(1500 * time.Millisecond)
		store.detected.Store(false)
		timedLock(quorum.Wait(700*time.Millisecond))(t, locks, 0)
		loop.Wait()
	})
}
