package consulstore_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// watch watches a key until the test ends, and returns its wakes.
func watch(t *testing.T, s *consulstore.Store, key string) <-chan quorum.Wake {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	wakes, ended := make(chan quorum.Wake, 100), make(chan error, 1)
	go func() { ended <- s.Watch(ctx, voteRequest(key, quorum.Owner{}), func(w quorum.Wake) { wakes <- w }) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Watch = %v, want nil after cancellation", err)
		}
	})
	wantWake(t, wakes, quorum.WakeStarted)
	return wakes
}

// wantWake checks the kind of the next wake that is not ignored.
func wantWake(t *testing.T, wakes <-chan quorum.Wake, kind quorum.WakeKind, ignored ...quorum.WakeKind) {
	t.Helper()
	select {
	case w := <-wakes:
		if slices.Contains(ignored, w.Kind) {
			wantWake(t, wakes, kind, ignored...)
		} else if w.Kind != kind {
			t.Errorf("the watch reported %v, want %v", w.Kind, kind)
		}
	case <-time.After(30 * time.Second):
		t.Fatalf("the watch never reported %v", kind)
	}
}

// TestWatchNotifiesWhenVoteEnds checks that a watch reports a release, an expiry, a manual deletion
// and a takeover, but not a grant.
func TestWatchNotifiesWhenVoteEnds(t *testing.T) {
	s, node := fresh(t)
	c := client(t, node.Addr)
	wakes := watch(t, s, "k")
	a := voteRequest("k", owner())
	mustAcquire(t, s, a)
	mustRelease(t, s, a)
	wantWake(t, wakes, quorum.WakeChanged)

	mustAcquire(t, s, shortRequest("k", owner()))
	wantWake(t, wakes, quorum.WakeChanged) // the vote expires

	long := voteRequest("k", owner())
	mustAcquire(t, s, long)
	if _, err := c.KV().DeleteTree("quorum/"+consulstore.LockDir("k")+"vote/", nil); err != nil {
		t.Fatal(err)
	}
	wantWake(t, wakes, quorum.WakeChanged)

	mustAcquire(t, s, long)
	force := voteRequest("k", owner())
	force.Kind = quorum.KindForce
	mustAcquire(t, s, force)
	wantWake(t, wakes, quorum.WakeChanged)
	mustExtend(t, s, force)
	select {
	case w := <-wakes:
		t.Errorf("the watch reported %v although no vote ended", w.Kind)
	default:
	}
	// A similar key does not wake this watch.
	near := voteRequest("k/", owner())
	mustAcquire(t, s, near)
	mustRelease(t, s, near)
	mustRelease(t, s, force)
	wantWake(t, wakes, quorum.WakeChanged)
}

func TestWatchFailsWhenServerStops(t *testing.T) {
	s, node := fresh(t)
	ended := make(chan error, 1)
	started := make(chan struct{})
	go func() {
		ended <- s.Watch(t.Context(), voteRequest("k", quorum.Owner{}), func(w quorum.Wake) { close(started) })
	}()
	<-started
	node.Stop()
	select {
	case err := <-ended:
		if err == nil {
			t.Error("Watch = nil, want an error because notifications may have been missed")
		}
	case <-time.After(30 * time.Second):
		t.Fatal("Watch did not return after the server stopped")
	}
}

// TestWokenWaiterAcquiresInTwoRoundTrips checks that a woken waiter gets its vote in two round trips.
// The package documentation guarantees that for Acquire.
func TestWokenWaiterAcquiresInTwoRoundTrips(t *testing.T) {
	s, node := fresh(t)
	var requests atomic.Int64
	waiter := intercepted(t, node, func(r *http.Request) (*http.Response, error) {
		if ofWatch := r.URL.Query().Has("index"); !ofWatch { // the new vote makes the watch query again
			requests.Add(1)
		}
		return nil, nil
	})
	holder := voteRequest("k", owner())
	mustAcquire(t, s, holder)
	_, err := waiter.Acquire(t.Context(), voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeContended)
	wakes := watch(t, waiter, "k")
	mustRelease(t, s, holder)
	wantWake(t, wakes, quorum.WakeChanged)
	before := requests.Load()
	mustAcquire(t, waiter, voteRequest("k", owner()))
	if n := requests.Load() - before; n > 3 {
		t.Errorf("the waiter made %d requests after the notification, want at most 3", n)
	}
}

// The interceptor validates paths as Consul 1.22 does.
func TestKeyWithConsecutiveDotsCanBeWatched(t *testing.T) {
	holder, node := fresh(t)
	s := intercepted(t, node, func(r *http.Request) (*http.Response, error) {
		if !strings.Contains(strings.ReplaceAll(r.URL.Path, "%2E", "."), "..") {
			return nil, nil
		}
		t.Errorf("Consul 1.22 rejects the path %s", r.URL.Path)
		w := httptest.NewRecorder()
		http.Error(w, "invalid key name, path traversal is not allowed", http.StatusInternalServerError)
		return w.Result(), nil
	})
	held, next := longRequest("range-1..9"), waiter(owner(), 1)
	next.Key, next.TTL, next.MaxTTL, next.Claim = held.Key, held.TTL, held.MaxTTL, time.Minute
	mustAcquire(t, holder, held)
	wakes := watch(t, s, held.Key)
	mustWait(t, s, next)
	mustRelease(t, holder, held)
	wantTurn(t, wakes, next)
}
