package etcdstore_test

import (
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// Each case changes the lock between a read and its transaction, and expects a compare to fail. It
// is repeated without that compare to show what the compare prevents.
func TestEveryCompareIsNeeded(t *testing.T) {
	node, _, s := fresh(t)
	w, c := wired(t, node)
	late := store(t, c)
	shared := func(r quorum.Request) quorum.Request { r.Mode = quorum.ModeShared; return r }
	for name, tc := range map[string]struct {
		slow    quorum.Request
		between func(s quorum.Store, slow quorum.Request)
		compare string // relative to the lock's prefix
		id      bool   // the owner's ID follows
		want    quorum.Outcome
	}{
		"writer overtakes a writer": {
			slow: newRequest("k", owner()), compare: "vote", want: quorum.OutcomeContended,
			between: func(s quorum.Store, _ quorum.Request) { mustAcquire(t, s, newRequest("k", owner())) },
		},
		"reader overtakes a writer": {
			slow: newRequest("k", owner()), compare: "read/", want: quorum.OutcomeContended,
			between: func(s quorum.Store, _ quorum.Request) { mustAcquire(t, s, shared(newRequest("k", owner()))) },
		},
		"writer overtakes a reader": {
			slow: shared(newRequest("k", owner())), compare: "vote", want: quorum.OutcomeContended,
			between: func(s quorum.Store, _ quorum.Request) { mustAcquire(t, s, newRequest("k", owner())) },
		},
		"tombstone overtakes the owner's acquire": {
			slow: newRequest("k", owner()), compare: "tomb/", id: true, want: quorum.OutcomeContended,
			between: func(s quorum.Store, slow quorum.Request) {
				slow.Entomb = true
				wantOutcome(t, s.Release(t.Context(), slow), quorum.OutcomeNotHeld)
			},
		},
	} {
		for _, mutant := range []bool{false, true} {
			if err := second(c.Delete(t.Context(), "quorum/name/k/", clientv3.WithPrefix())); err != nil {
				t.Fatal(err)
			}
			before := newRequest("k", owner()) // creates a counter that further readers leave unchanged
			mustAcquire(t, s, before)
			mustRelease(t, s, before)
			reader := shared(newRequest("k", owner()))
			mustAcquire(t, s, reader)
			mustRelease(t, s, reader)
			w.once(func(txn *etcdserverpb.TxnRequest) {
				tc.between(s, tc.slow)
				if key := "quorum/name/k/" + tc.compare; mutant {
					if tc.id {
						key += tc.slow.Owner.Hex()
					}
					without(txn, key)
					without(txn, "quorum/name/k/count") // would detect the same conflict
				}
			})
			_, err := late.Acquire(t.Context(), tc.slow)
			want := tc.want
			if mutant {
				want = quorum.OutcomeGranted
			}
			if got := quorum.OutcomeOf(err); got != want {
				t.Errorf("%s, mutant %v: %v (%v), want %v", name, mutant, got, err, want)
			}
		}
	}
}

// A release that races with a renewal succeeds and leaves no vote.
func TestReleaseDuringARenewal(t *testing.T) {
	_, c, s := fresh(t)
	for range 200 {
		r := newRequest("k", owner())
		r.Floor = mustAcquire(t, s, r).Token + 3
		done := make(chan error)
		go func() {
			_, err := s.Extend(t.Context(), r)
			done <- err
		}()
		mustRelease(t, s, r)
		if err := <-done; err != nil && quorum.OutcomeOf(err) != quorum.OutcomeNotHeld {
			t.Fatal(err)
		}
		if exists(t, c, "quorum/name/k/vote") {
			t.Fatal("the vote still exists after its release")
		}
	}
}

// Stores on the same cluster are detected as duplicates even if their prefixes differ.
func TestOneClusterUnderTwoNames(t *testing.T) {
	node, c, s := fresh(t)
	other := named(t, "b", c, "elsewhere")
	declareNew(t, other)
	third := named(t, "c", client(t, node), "third")
	declareNew(t, third)
	set, err := quorum.Combine(quorum.Consensus(), s, other, third)
	if err != nil {
		t.Fatal(err)
	}
	l := acceptance.Locker(t, set)
	if err := l.Check(t.Context()); err == nil {
		t.Error("Check did not detect that all three members are the same cluster")
	}
}

// A lagging member that responded from its local state would look like a restored backup. The wire
// checks each request.
func TestEveryRequestIsLinearizable(t *testing.T) {
	node, _, _ := fresh(t)
	w, c := wired(t, node)
	s := store(t, c)
	for range 3 { // the first acquisition reads, and later ones are predicted
		r := newRequest("k", owner())
		mustAcquire(t, s, r)
		mustExtend(t, s, r)
		if _, err := s.Inspect(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		mustRelease(t, s, r)
	}
	if w.predictions.Load() == 0 {
		t.Error("no acquisition was predicted")
	}
}

// TestRoundTrips lists the requests of each operation. A LeaseGrant or LeaseKeepAlive is usually
// sent concurrently with another request and adds no round trip.
// The lists are exact, because the package documentation guarantees the round trips.
func TestRoundTrips(t *testing.T) {
	node := testserver.Etcd(t)
	w, c := wired(t, node)
	s, other := store(t, c), store(t, client(t, node))
	for _, s := range []*etcdstore.Store{s, other} {
		etcdstore.SetClock(s, new(manualClock).now) // advancing the step would take another round trip
	}
	declareNew(t, s)
	longer := func(r quorum.Request) quorum.Request { r.TTL = maxTTL; return r }
	a, b := newRequest("k", owner()), newRequest("k", owner())
	a.TTL, b.TTL = maxTTL/2, maxTTL/2
	w.take()
	want := func(what, sent string) {
		t.Helper()
		if got := w.take(); got != sent {
			t.Errorf("%s sent %q, want %q", what, got, sent)
		}
	}
	g := mustAcquire(t, s, a)
	want("the first acquire, which requests a lease during its read", "LeaseGrant LeaseKeepAlive read txn")
	mustExtend(t, s, a)
	want("extend", "LeaseKeepAlive txn")
	a.Floor = g.Token + 10
	mustExtend(t, s, a)
	want("extend with a higher floor", "LeaseKeepAlive txn")
	_, err := s.Acquire(t.Context(), b)
	wantOutcome(t, err, quorum.OutcomeContended)
	want("the first rejected acquire, which obtains a spare lease", "LeaseGrant read")
	_, err = s.Acquire(t.Context(), b)
	wantOutcome(t, err, quorum.OutcomeContended)
	want("a rejected acquire", "read")
	mustRelease(t, s, a)
	want("release", "txn")
	mustAcquire(t, s, b)
	want("acquire", "LeaseKeepAlive read txn")
	mustExtend(t, s, longer(b))
	want("extend with a longer TTL", "LeaseGrant LeaseKeepAlive txn txn")
	mustExtend(t, other, longer(b))
	mustExtend(t, s, longer(b))
	want("extend after another process extended, which rewrote the counter", "LeaseKeepAlive LeaseKeepAlive txn txn")
	mustRelease(t, other, b)
	wantOutcome(t, s.Release(t.Context(), b), quorum.OutcomeNotHeld)
	want("release after another process released", "txn")
	wantOutcome(t, s.Release(t.Context(), b), quorum.OutcomeNotHeld)
	want("release without a vote", "read")
	b.Entomb = true
	wantOutcome(t, s.Release(t.Context(), b), quorum.OutcomeNotHeld)
	want("release with a tombstone", "LeaseGrant read txn")

	for range 2 { // the first cycle may have to obtain a lease
		lockNewKeys(t, s, "familiar", 1)
	}
	w.take()
	lockNewKeys(t, s, "familiar", 1)
	want("a cycle on a lock that this client released last", "LeaseKeepAlive txn txn")
	lockNewKeys(t, s, "unfamiliar", 1)
	want("a cycle on a new lock", "LeaseKeepAlive txn txn")
}
