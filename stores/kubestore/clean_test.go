package kubestore_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	coordination "k8s.io/api/coordination/v1"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// TestShortLivedClientsDeleteIdleLeases lets the client that advances the high-water mark exit
// without cleaning. Each later client uses one new key.
func TestShortLivedClientsDeleteIdleLeases(t *testing.T) {
	t.Parallel()
	s, node := fresh(t)
	_ = s.Close() // disables background cleanup
	now := time.Now()
	use := func(s *kubestore.Store, key string) {
		s.SetWall(func() time.Time { return now })
		r := voteRequest(key, owner())
		mustAcquire(t, s, r)
		mustRelease(t, s, r)
	}
	for i := range 20 {
		use(s, "idle:"+strconv.Itoa(i))
	}
	now = now.Add(time.Hour)
	use(s, "job")
	idle := func(l coordination.Lease) bool {
		return strings.HasPrefix(l.Annotations["quorumlock.github.io/name"], "idle:")
	}
	c := client(t, node, nil)
	for clients := 0; slices.ContainsFunc(listLeases(t, node), idle); clients++ {
		if clients == 600 { // about one client in 32 cleans
			t.Fatal("idle Leases remain")
		}
		brief := store(t, c)
		use(brief, "order:"+strconv.Itoa(clients))
		_ = brief.Close()
	}
}

// TestCounterCreatedAndDeletedIsDetected lets one client read a key without a Lease. Another
// creates the Lease, which is deleted after the high-water mark advances. The first client then
// finds it absent again, but must still get a higher token.
func TestCounterCreatedAndDeletedIsDetected(t *testing.T) {
	s, node := fresh(t)
	other := open(t, node.Kubeconfig(node.Admin))
	now := time.Now()
	other.SetWall(func() time.Time { return now })
	var theirs int64
	s.AfterDecision(sync.OnceFunc(func() {
		r := voteRequest("k", owner())
		theirs = mustAcquire(t, other, r).Token
		mustRelease(t, other, r)
		now = now.Add(maxTTL + 4*kubestore.StepPeriod)
		mustAcquire(t, other, voteRequest("another", owner())) // advances the high-water mark
		await(t, "the counter to be deleted", func() bool {
			_, err := other.Clean(t.Context())
			state, failed := other.Inspect(t.Context(), voteRequest("k", owner()))
			return errors.Join(err, failed) == nil && state.Counter == 0
		})
	}))
	if ours := mustAcquire(t, s, voteRequest("k", owner())).Token; ours <= theirs {
		t.Errorf("token %d after %d", ours, theirs)
	}
}

// TestTokensIncreaseDuringCleanup acquires keys concurrently through two clients, while
// the clock jumps ahead and idle Leases are deleted. The tokens of every key must increase.
func TestTokensIncreaseDuringCleanup(t *testing.T) {
	s, node := fresh(t)
	other := open(t, node.Kubeconfig(node.Admin))
	var mu sync.Mutex
	now := time.Now()
	for _, s := range []*kubestore.Store{s, other} {
		s.SetWall(func() time.Time { mu.Lock(); defer mu.Unlock(); return now })
	}
	acceptance.CounterCleanup{
		Clients: []quorum.Store{s, other}, Workers: 10, Rounds: 8,
		Request: func(_, round int) quorum.Request { return voteRequest(fmt.Sprint("name ", round%3), owner()) },
		Clean: func(t *testing.T) (int, error) {
			mu.Lock()
			now = now.Add(maxTTL + 3*kubestore.StepPeriod)
			mu.Unlock()
			return s.Clean(t.Context())
		},
	}.Run(t)
}
