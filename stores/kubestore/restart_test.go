package kubestore_test

import (
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// awaitServer waits until a restarted server responds to this client.
func awaitServer(t *testing.T, s *kubestore.Store) {
	t.Helper()
	await(t, "the server to respond again", func() bool {
		_, err := s.Inspect(t.Context(), voteRequest("k", owner()))
		return err == nil
	})
}

func TestRestartLosesNoData(t *testing.T) {
	s, node := fresh(t)
	a := voteRequest("k", owner())
	a.Floor = mustAcquire(t, s, a).Token
	node.Stop()
	node.Etcd.Restart()
	_, err := s.Extend(t.Context(), a)
	if outcome := quorum.OutcomeOf(err); outcome != quorum.OutcomeUndelivered && outcome != quorum.OutcomeUnknown {
		t.Errorf("Extend with a stopped API server = %v, want undelivered or unknown", err)
	}
	node.Restart()
	awaitServer(t, s)
	if g := mustExtend(t, s, a); g.Token != a.Floor {
		t.Errorf("after a restart the vote has token %d, want %d", g.Token, a.Floor)
	}
	contended(t, s, voteRequest("k", owner()))
	mustRelease(t, s, a)
	if next := mustAcquire(t, s, voteRequest("k", owner())); next.Token != a.Floor+1 {
		t.Errorf("after a restart the next token is %d, want %d", next.Token, a.Floor+1)
	}
}

func TestWipedServerIsQuarantined(t *testing.T) {
	t.Parallel()
	s, node := fresh(t)
	x := newClocks(s)
	token := mustAcquire(t, s, voteRequest("k", owner())).Token
	before, err := s.ReadStep(t.Context(), voteRequest("", quorum.Owner{}))
	if err != nil {
		t.Fatal(err)
	}
	node.Stop()
	node.Etcd.RestartFrom("")
	node.Restart()
	awaitServer(t, s)
	endQuarantine(t, s, x, before.Step)
	if g := mustAcquire(t, s, voteRequest("k", owner())); g.Token <= token {
		t.Errorf("token %d after the server was wiped, want more than %d", g.Token, token)
	}
}

// endQuarantine waits for the quarantine to elapse, and ends it with the high-water mark of the other stores.
func endQuarantine(t *testing.T, s *kubestore.Store, x *clocks, cached int64) {
	t.Helper()
	_, err := s.Acquire(t.Context(), voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	x.Advance(maxTTL)
	step, err := s.ReadStep(t.Context(), voteRequest("", quorum.Owner{}))
	if err != nil || !step.Over {
		t.Fatalf("ReadStep after %v = %+v, %v; want an elapsed quarantine", maxTTL, step, err)
	}
	acceptance.EndQuarantine(t, s, voteRequest("", quorum.Owner{}), quorum.Raise{Step: cached})
}
