package etcdstore_test

import (
	"context"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// watching establishes a watch and returns its notifications.
func watching(t *testing.T, s quorum.Watcher, r quorum.Request) (wakes chan quorum.Wake, end func() error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	wakes, done := make(chan quorum.Wake, 100), make(chan error, 1)
	go func() { done <- s.Watch(ctx, r, func(w quorum.Wake) { wakes <- w }) }()
	t.Cleanup(cancel)
	if w := next(t, wakes); w.Kind != quorum.WakeStarted {
		t.Fatalf("first notification = %v, want WakeStarted", w.Kind)
	}
	return wakes, func() error {
		cancel()
		return <-done
	}
}

func next(t *testing.T, wakes chan quorum.Wake) quorum.Wake {
	t.Helper()
	select {
	case w := <-wakes:
		return w
	case <-time.After(slack):
		t.Fatalf("no notification within %v", slack)
		return quorum.Wake{}
	}
}

func TestWatchNotifiesWhenVoteEnds(t *testing.T) {
	_, c, s := fresh(t)
	wakes, end := watching(t, s, newRequest("k", quorum.Owner{}))
	notified := func(what string) {
		t.Helper()
		if w := next(t, wakes); w.Kind != quorum.WakeChanged {
			t.Errorf("%s was reported as %v", what, w.Kind)
		}
		if len(wakes) > 0 {
			t.Errorf("%s was reported more than once", what)
		}
	}
	r := newRequest("k", owner())
	mustAcquire(t, s, r)
	mustExtend(t, s, r)
	mustRelease(t, s, r)
	notified("a release")
	r.Owner = owner()
	mustAcquire(t, s, r)
	force := withNewOwner(r)
	force.Kind = quorum.KindForce
	mustAcquire(t, s, force)
	notified("a takeover")
	if _, err := c.Delete(t.Context(), "quorum/name/k/vote"); err != nil {
		t.Fatal(err)
	}
	notified("a manual deletion")
	r.Owner, r.TTL = owner(), time.Second
	mustAcquire(t, s, r)
	notified("an expiry")
	down := newRequest("k", owner())
	mustAcquire(t, s, down)
	down.Kind, down.Mode, down.Owner.Attempt = quorum.KindConvert, quorum.ModeShared, 2
	mustAcquire(t, s, down)
	notified("a demotion")
	mustRelease(t, s, down)
	notified("a reader's release")
	other := newRequest("k/vote", owner()) // a name that looks like a key of the lock k
	mustAcquire(t, s, other)
	mustRelease(t, s, other)
	if err := end(); err != nil || len(wakes) > 0 {
		t.Errorf("Watch = %v with %d notifications for another key, want nil and none", err, len(wakes))
	}
}

// The holder's release wakes a waiter once, and the waiter then acquires the lock in two round
// trips.
// The package documentation guarantees that for an Acquire without a prediction.
func TestHandoffTakesOneNotificationAndTwoRoundTrips(t *testing.T) {
	node, _, s := fresh(t)
	w, c := wired(t, node)
	waiter := store(t, c)
	held, r := newRequest("k", owner()), newRequest("k", owner())
	mustAcquire(t, s, held)
	r.Wait = quorum.WaitWatch
	wakes, _ := watching(t, waiter, r)
	_, err := waiter.Acquire(t.Context(), r)
	wantOutcome(t, err, quorum.OutcomeContended)
	w.take()
	mustRelease(t, s, held)
	next(t, wakes)
	mustAcquire(t, waiter, r)
	if got := w.take(); got != "LeaseKeepAlive read txn" {
		t.Errorf("the waiter sent %q between the release and the grant", got)
	}
}

func TestWatchesShareOneStream(t *testing.T) {
	node, _, _ := fresh(t)
	w, c := wired(t, node)
	s := store(t, c)
	for _, key := range []string{"a", "b", "c"} {
		watching(t, s, newRequest(key, quorum.Owner{}))
	}
	if got := w.take(); got != "Watch" {
		t.Errorf("three watches sent %q, want one stream", got)
	}
}

// A watch continues after a server restart.
func TestWatchSurvivesRestart(t *testing.T) {
	t.Parallel()
	node, _, s := fresh(t)
	wakes, end := watching(t, s, newRequest("k", quorum.Owner{}))
	node.Restart()
	r := newRequest("k", owner())
	await(t, slack, "the client to reconnect", func() bool {
		_, err := s.Acquire(t.Context(), r)
		return err == nil
	})
	mustRelease(t, s, r)
	next(t, wakes)
	if err := end(); err != nil {
		t.Errorf("Watch = %v, want nil", err)
	}
}

// A disconnected watch fails if the server has compacted the events that it missed.
func TestCompactedWatchFails(t *testing.T) {
	t.Parallel()
	nodes := testserver.EtcdCluster(t, 1)
	far, near := client(t, nodes...), client(t, nodes...)
	s := store(t, far)
	declareNew(t, s)
	done := make(chan error, 1)
	started := make(chan struct{})
	go func() {
		done <- s.Watch(t.Context(), newRequest("k", quorum.Owner{}), func(w quorum.Wake) {
			if w.Kind == quorum.WakeStarted {
				close(started)
			}
		})
	}()
	<-started
	far.SetEndpoints(testserver.RefusingAddr(t)) // this cuts the watch off without ending it
	nodes[0].Restart()
	other := store(t, near)
	var revision int64
	await(t, slack, "the client to reconnect", func() bool {
		r := newRequest("k", owner())
		if _, err := other.Acquire(t.Context(), r); err != nil {
			return false
		}
		mustRelease(t, other, r)
		reply, err := near.Get(t.Context(), "quorum/record")
		if err == nil {
			revision = reply.Header.Revision
		}
		return err == nil
	})
	if _, err := near.Compact(t.Context(), revision, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	far.SetEndpoints(nodes[0].Addr)
	select {
	case err := <-done:
		if err == nil {
			t.Error("Watch returned nil although it missed events")
		}
	case <-time.After(2 * slack):
		t.Error("the watch did not detect that its missed events were compacted")
	}
}

// farBack is a waiter with a narrow watch, behind a holder and ten waiters of another client.
type farBack struct {
	*wire
	own, other quorum.Store
	ahead      []quorum.Request // the holder comes first
	waiter     quorum.Request
	wakes      chan quorum.Wake
}

func newFarBack(t *testing.T) *farBack {
	node, _, other := fresh(t)
	w, c := wired(t, node)
	own := store(t, c)
	f := &farBack{wire: w, own: own, other: other, waiter: queuedRequest(owner(), 100)}
	for i := range int64(11) {
		f.ahead = append(f.ahead, queuedRequest(owner(), 10+i))
		if _, err := other.Acquire(t.Context(), f.ahead[i]); i > 0 {
			wantOutcome(t, err, quorum.OutcomeContended)
		}
	}
	f.wakes, _ = watching(t, own, f.waiter)
	_, err := own.Acquire(t.Context(), f.waiter)
	wantOutcome(t, err, quorum.OutcomeContended)
	await(t, slack, "the watch to narrow", func() bool { return w.canceled.Load() > 0 })
	return f
}

// expect skips notifications until one of the kind arrives for r.
func (f *farBack) expect(t *testing.T, kind quorum.WakeKind, r quorum.Request) {
	t.Helper()
	for {
		if w := next(t, f.wakes); w.Kind == kind && (w.Owner == "" || w.Owner == r.Owner.Digest()) {
			return
		}
	}
}

func TestDistantWaiterReceivesOnlyItsOwnEvents(t *testing.T) {
	f := newFarBack(t)
	before, last := f.events.Load(), len(f.ahead)-1
	for _, r := range f.ahead[:last] {
		mustAcquire(t, f.other, r)
		mustRelease(t, f.other, r)
	}
	f.expect(t, quorum.WakeNext, f.waiter)
	if n := f.events.Load() - before; n > 1 {
		t.Errorf("%d events for %d handoffs, want 1", n, last)
	}
	mustAcquire(t, f.other, f.ahead[last])
	mustRelease(t, f.other, f.ahead[last])
	f.expect(t, quorum.WakeTurn, f.waiter)

	// As the holder, it must be notified of a takeover.
	mustAcquire(t, f.own, f.waiter)
	force := newRequest("k", owner())
	force.Kind = quorum.KindForce
	mustAcquire(t, f.other, force)
	f.expect(t, quorum.WakeChanged, f.waiter)
}

func TestWaiterPollsWhenItsPredecessorLeaves(t *testing.T) {
	f := newFarBack(t)
	mustRelease(t, f.other, f.ahead[len(f.ahead)-1])
	f.expect(t, quorum.WakeNext, f.waiter)
}

func TestSecondWaiterOfAClientIsNotified(t *testing.T) {
	f := newFarBack(t)
	second := queuedRequest(owner(), 1)
	for _, r := range []quorum.Request{second, f.waiter} {
		_, err := f.own.Acquire(t.Context(), r)
		wantOutcome(t, err, quorum.OutcomeContended)
	}
	mustRelease(t, f.other, f.ahead[0])
	f.expect(t, quorum.WakeTurn, second)
}
