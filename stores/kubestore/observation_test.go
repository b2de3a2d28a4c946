package kubestore_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// openObserver opens a store that reads a Lease only when the test calls it. A cleanup in the
// background would start the countdown of a vote at an arbitrary time.
func openObserver(t *testing.T, kubeconfig string) *kubestore.Store {
	t.Helper()
	s := open(t, kubeconfig)
	s.StopCleanup(t.Context())
	return s
}

// TestVoteExpiresByObserverClock checks that a vote expires for a client that has seen it
// unchanged for its TTL, even if the clients' clocks differ by years.
func TestVoteExpiresByObserverClock(t *testing.T) {
	node := testserver.Leases(t)
	kubeconfig := node.Kubeconfig(node.Admin)
	holder, watcher, newcomer := openObserver(t, kubeconfig), openObserver(t, kubeconfig), openObserver(t, kubeconfig)
	ofHolder, ofWatcher, ofNewcomer := newClocks(holder), newClocks(watcher), newClocks(newcomer)
	ofHolder.Advance(20 * 365 * 24 * time.Hour)
	ofNewcomer.wall = ofNewcomer.wall.Add(-365 * 24 * time.Hour)
	ofWatcher.wall = ofWatcher.wall.Add(30 * 24 * time.Hour)
	declareNew(t, holder)
	left := func(s quorum.Store, want time.Duration) {
		t.Helper()
		if got := contended(t, s, voteRequest("k", owner())).Left; got != want {
			t.Errorf("Left = %v, want %v", got, want)
		}
	}

	pass := func(d time.Duration) {
		for _, x := range []*clocks{ofHolder, ofWatcher, ofNewcomer} {
			x.Advance(d)
		}
	}
	a := voteRequest("k", owner())
	token := mustAcquire(t, holder, a).Token
	a.Floor = token
	left(watcher, maxTTL)
	pass(maxTTL - time.Millisecond)
	left(watcher, time.Millisecond)
	mustExtend(t, holder, a)
	pass(time.Millisecond)
	left(watcher, maxTTL) // the renewal restarted the countdown
	pass(maxTTL - time.Millisecond)
	mustExtend(t, newcomer, a) // by a client that sees the vote for the first time
	pass(time.Millisecond)
	left(watcher, maxTTL)
	pass(maxTTL / 2)
	delayed := openObserver(t, kubeconfig)
	ofLate := newClocks(delayed)
	left(delayed, maxTTL)
	pass(maxTTL / 2)
	ofLate.Advance(maxTTL / 2)
	left(delayed, maxTTL/2)

	g := mustAcquire(t, watcher, voteRequest("k", owner()))
	if g.Token != token+1 || g.Previous != quorum.PreviousExpired {
		t.Errorf("token %d after %d with Previous = %v, want the next token and expired", g.Token, token, g.Previous)
	}
	_, err := holder.Extend(t.Context(), a)
	wantOutcome(t, err, quorum.OutcomeNotHeld)
	ofLate.Advance(maxTTL / 2)
	left(delayed, maxTTL) // of the new holder's vote
}

// TestQuarantineEndsByObserverClock checks that a quarantine has elapsed only for a client
// that has observed it for MaxTTL.
func TestQuarantineEndsByObserverClock(t *testing.T) {
	node := testserver.Leases(t)
	kubeconfig := node.Kubeconfig(node.Admin)
	first, second := openObserver(t, kubeconfig), openObserver(t, kubeconfig)
	ofFirst := newClocks(first)
	newClocks(second)
	step := func(s quorum.HighWater) quorum.Step {
		t.Helper()
		step, err := s.ReadStep(t.Context(), voteRequest("", quorum.Owner{}))
		if err != nil {
			t.Fatal(err)
		}
		return step
	}
	begun := step(first)
	if begun.Quarantine == "" || begun.Over || begun.Left != maxTTL {
		t.Fatalf("ReadStep of the first client = %+v, want a new quarantine", begun)
	}
	ofFirst.Advance(maxTTL)
	if s := step(second); s.Quarantine != begun.Quarantine || s.Over || s.Left != maxTTL {
		t.Errorf("first ReadStep of the second client = %+v, want the full quarantine", s)
	}
	if s := step(first); s.Quarantine != begun.Quarantine || !s.Over {
		t.Errorf("ReadStep of the first client after %v = %+v, want an elapsed quarantine", maxTTL, s)
	}
	alone := quorum.Raise{Quarantine: begun.Quarantine, Alone: true}
	wantOutcome(t, second.Raise(t.Context(), voteRequest("", quorum.Owner{}), alone), quorum.OutcomeQuarantined)
	if err := first.Raise(t.Context(), voteRequest("", quorum.Owner{}), alone); err != nil {
		t.Fatal(err)
	}
	mustAcquire(t, second, voteRequest("k", owner()))
}

// TestOldObservationsArePruned checks that a client drops its observations of long-unused Leases.
func TestOldObservationsArePruned(t *testing.T) {
	s := open(t, kubeconfig(t))
	x := newClocks(s)
	for n := range 2000 {
		s.Observe(fmt.Sprint("name ", n), time.Second)
		x.Advance(time.Second)
	}
	if n := s.Observations(); n < 60 || n > 256 {
		t.Errorf("%d observations are cached, want 60 to 256", n)
	}
}
