package consulstore_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// handOver releases the lock and returns the successor, whose client has read its wake key.
func (l *busyLock) handOver() caller {
	successor := l.queued(0)
	l.watches = append(l.watches[:0], successor.store.(*consulstore.Store).FollowWakeKey("k"))
	l.release(l.holder())
	return successor
}

// TestContendedLockTakesThreeRequests counts the requests to release, rejoin and acquire, once
// every client has a session.
// The package documentation guarantees one round trip for each.
func TestContendedLockTakesThreeRequests(t *testing.T) {
	const waiters = 5
	l := newBusyLock(t, waiters)
	for round := range 3 * (waiters + 1) {
		previous := l.holder().store
		before := l.requests[previous].n.Load()
		successor := l.handOver()
		before += l.requests[successor.store].n.Load()
		if round%2 == 0 { // either may be faster
			l.acquire(l.waiter(previous))
			l.acquire(successor)
		} else {
			l.acquire(successor)
			l.acquire(l.waiter(previous))
		}
		if n := l.requests[previous].n.Load() + l.requests[successor.store].n.Load() - before; round > waiters && n != 3 {
			t.Errorf("handover %d took %d requests, want 3", round, n)
		}
	}
	l.drain()
}

// TestShortQueueIsHandedOverInThreeRequests counts the requests from the release until the successor has
// the lock, apart from its watch.
// docs/reference/performance.md guarantees three round trips.
func TestShortQueueIsHandedOverInThreeRequests(t *testing.T) {
	l := newBusyLock(t, 1)
	for round := range 6 {
		previous := l.holder().store
		before := l.requests[previous].n.Load()
		successor := l.handOver()
		release, before := l.requests[previous].n.Load()-before, l.requests[successor.store].n.Load()
		l.acquire(successor)
		if acquire := l.requests[successor.store].n.Load() - before; round > 1 && (release != 2 || acquire != 1) {
			t.Errorf("handover %d took %d requests to release and %d to acquire, want 2 and 1", round, release, acquire)
		}
		l.acquire(l.waiter(previous))
	}
	l.drain()
}

func TestReleaseDoesNotDependOnTheReadOfAHandover(t *testing.T) {
	t.Parallel()
	p := newPredicting(t, testserver.Consul(t))
	holder, waiter := longRequest("k"), acceptance.Queued(longRequest("k"), 1)
	mustAcquire(t, p.other, holder)
	_, err := p.Acquire(t.Context(), waiter)
	wantOutcome(t, err, quorum.OutcomeContended)
	mustRelease(t, p.other, holder)
	mustAcquire(t, p, waiter)
	p.intercept = func(r *http.Request) (*http.Response, error) {
		if !r.URL.Query().Has("consistent") {
			return nil, nil
		}
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	waiter.Wait, waiter.Limit = quorum.WaitNone, 4*time.Second
	mustRelease(t, p, waiter)
	if votes := p.votes(t, "k"); len(votes) > 0 {
		t.Errorf("the release left the votes %q", votes)
	}
}

// TestOutdatedHandoverMatchesTheModel changes the lock after the successor has read its wake key.
func TestOutdatedHandoverMatchesTheModel(t *testing.T) {
	for name, change := range map[string]func(l *busyLock, successor *caller, other caller){
		"older waiter": func(l *busyLock, _ *caller, other caller) {
			other.request.Wait, other.request.Ticket = quorum.WaitQueue, 1
			l.acquire(other)
		},
		"takeover": func(l *busyLock, _ *caller, other caller) {
			other.request.Wait, other.request.Kind = quorum.WaitNone, quorum.KindForce
			l.acquire(other)
		},
		"tombstone": func(l *busyLock, successor *caller, other caller) {
			other.request = successor.request
			other.request.Entomb = true
			l.watches = nil
			l.release(other)
		},
		"later ticket": func(_ *busyLock, successor *caller, other caller) { successor.request.Ticket = other.request.Ticket },
	} {
		t.Run(name, func(t *testing.T) {
			l := newBusyLock(t, 4)
			successor := l.handOver()
			change(l, &successor, l.waiter(l.newClient()))
			l.acquire(successor)
		})
	}
}

// TestHandoverDetectsARestore loses a vote that the successor has seen. The lock is then handed
// over at an index above all that the successor knows.
func TestHandoverDetectsARestore(t *testing.T) {
	l := newBusyLock(t, 4)
	restore := backUp(t, l.admin)
	mustAcquire(t, l.newClient(), longRequest("lost"))
	if _, err := l.queued(0).store.(quorum.Inspector).Inspect(t.Context(), longRequest("lost")); err != nil {
		t.Fatal(err)
	}
	restore()
	successor := l.handOver()
	_, err := successor.store.Acquire(t.Context(), successor.request)
	wantOutcome(t, err, quorum.OutcomeQuarantined)
}
