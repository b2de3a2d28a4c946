package etcdstore_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// noon is a time well before the end of a step.
var noon = time.UnixMilli(1_764_000_060_000)

// manualClock is a manual clock.
type manualClock struct{ ahead atomic.Int64 }

func (h *manualClock) now() time.Time          { return noon.Add(time.Duration(h.ahead.Load())) }
func (h *manualClock) advance(d time.Duration) { h.ahead.Add(int64(d)) }

// exists reports whether the server has a key.
func exists(t *testing.T, c *clientv3.Client, key string) bool {
	t.Helper()
	reply, err := c.Get(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	return reply.Count > 0
}

// This test shows why transactions compare the record. Between the read of an Acquire and its
// transaction, a counter is created, used and deleted. Only the record reveals this, because its
// step must advance before a counter is deleted.
func TestRecordCompareDetectsDeletedCounter(t *testing.T) {
	for _, mutant := range []bool{false, true} {
		node, c := testserver.Etcd(t), (*clientv3.Client)(nil)
		clock := &manualClock{}
		w, slow := wired(t, node)
		c = client(t, node)
		a, b := store(t, slow), store(t, c)
		etcdstore.SetClock(a, clock.now)
		etcdstore.SetClock(b, clock.now)
		declareNew(t, b)
		var others int64
		w.once(func(txn *etcdserverpb.TxnRequest) {
			for range 2 {
				r := newRequest("k", owner())
				others = mustAcquire(t, b, r).Token
				mustRelease(t, b, r)
			}
			clock.advance((etcdstore.KeepSteps + 2) * 5 * time.Minute)
			mustAcquire(t, b, newRequest("another", owner())) // moves the step
			await(t, 10*time.Second, "the counter to be deleted", func() bool { return !exists(t, c, "quorum/name/k/count") })
			if mutant {
				without(txn, "quorum/record")
			}
		})
		token := mustAcquire(t, a, newRequest("k", owner())).Token
		if !mutant && token <= others {
			t.Errorf("token %d is not above %d: the deletion of the counter was not detected", token, others)
		}
		if mutant && token > others {
			t.Errorf("token %d is above %d even without the compare, so the test does not trigger the race", token, others)
		}
	}
}

// drops counts deleted counters until ctx is canceled.
func drops(ctx context.Context, c *clientv3.Client) *atomic.Int64 {
	n := new(atomic.Int64)
	watch := c.Watch(ctx, "quorum/name/", clientv3.WithPrefix(), clientv3.WithFilterPut())
	go func() {
		for reply := range watch {
			for _, e := range reply.Events {
				if strings.HasSuffix(string(e.Kv.Key), "/count") {
					n.Add(1)
				}
			}
		}
	}()
	return n
}

// Fifty goroutines acquire active keys, new keys and keys whose counters are being deleted. The
// clock advances by one step per fifty tokens. Each key's tokens must strictly increase.
func TestTokensIncreaseDuringCleanup(t *testing.T) {
	t.Parallel()
	node := testserver.Etcd(t)
	var tokens atomic.Int64
	clock := func() time.Time { return noon.Add(time.Duration(tokens.Load()) * 6 * time.Second) }
	var stores []*etcdstore.Store
	for range 2 {
		s := store(t, client(t, node))
		etcdstore.SetClock(s, clock)
		stores = append(stores, s)
	}
	declareNew(t, stores[0])
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	dropped := drops(ctx, client(t, node))
	var mu sync.Mutex
	last, begin := map[string]int64{}, time.Now()
	shown := func() bool { return tokens.Load() >= 1500 && dropped.Load() >= 20 }
	var wait sync.WaitGroup
	for i := range 50 {
		wait.Go(func() {
			for n := i; time.Since(begin) < 5*time.Minute && !shown(); n++ {
				// One of three groups of keys is active at a time.
				turn := tokens.Load() / 200 % 3
				s, r := stores[i%2], newRequest(fmt.Sprintf("%d-%d", turn, n%8), owner())
				if n%5 == 0 {
					r.Key = fmt.Sprintf("new-%d-%d", i, n)
				}
				g, err := s.Acquire(t.Context(), r)
				if err != nil { // contention or a timeout
					r.Entomb = quorum.OutcomeOf(err) == quorum.OutcomeUnknown
					_ = s.Release(t.Context(), r)
					continue
				}
				mu.Lock() // while the lock is held, so that tokens are noted in order
				tokens.Add(1)
				if g.Token <= last[r.Key] {
					t.Errorf("token %d of %q is not above %d", g.Token, r.Key, last[r.Key])
				}
				last[r.Key] = g.Token
				mu.Unlock()
				_ = s.Release(t.Context(), r)
			}
		})
	}
	wait.Wait()
	t.Logf("%d tokens for %d keys, %d counters deleted", tokens.Load(), len(last), dropped.Load())
	if !shown() {
		t.Error("too few tokens or deletions to exercise the race")
	}
}
