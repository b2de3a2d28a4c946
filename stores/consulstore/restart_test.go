package consulstore_test

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

func TestRestartLosesNoData(t *testing.T) {
	s, node := fresh(t)
	a := voteRequest("k", owner())
	token := mustAcquire(t, s, a).Token
	node.Restart() // after a kill -9
	await(t, "the server to respond again", func() bool {
		_, err := s.Extend(t.Context(), a)
		outcome := quorum.OutcomeOf(err)
		return outcome != quorum.OutcomeUndelivered && outcome != quorum.OutcomeUnknown
	})
	if g := mustExtend(t, s, a); g.Token != token {
		t.Errorf("after a restart the vote has token %d, want %d", g.Token, token)
	}
	_, err := s.Acquire(t.Context(), voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeContended)
	mustRelease(t, s, a)
	if next := mustAcquire(t, s, voteRequest("k", owner())); next.Token != token+1 {
		t.Errorf("after a restart the next token is %d, want %d", next.Token, token+1)
	}
}

func TestWipedServerIsQuarantined(t *testing.T) {
	s, node := fresh(t)
	token := mustAcquire(t, s, voteRequest("k", owner())).Token
	before, err := s.ReadStep(t.Context(), voteRequest("", quorum.Owner{}))
	if err != nil {
		t.Fatal(err)
	}
	node.RestartEmpty()
	var step quorum.Step
	await(t, "the server to respond again", func() bool {
		step, err = s.ReadStep(t.Context(), voteRequest("", quorum.Owner{}))
		return err == nil
	})
	if step.Quarantine == "" || step.Over || step.Step != 0 {
		t.Fatalf("ReadStep on a wiped server = %+v, want a new quarantine", step)
	}
	endQuarantine(t, s, before.Step)
	if g := mustAcquire(t, s, voteRequest("k", owner())); g.Token <= token {
		t.Errorf("token %d after the server was wiped, want more than %d", g.Token, token)
	}
}

// endQuarantine waits for the quarantine to elapse, and ends it with the high-water mark of the other stores.
func endQuarantine(t *testing.T, s *consulstore.Store, remembered int64) {
	t.Helper()
	began := time.Now()
	_, err := s.Acquire(t.Context(), voteRequest("other", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	acceptance.EndQuarantine(t, s, voteRequest("", quorum.Owner{}), quorum.Raise{Step: remembered})
	if took := time.Since(began); took < maxTTL/2 { // it had begun before this call
		t.Errorf("a quarantine of %v elapsed after only %v", maxTTL, took)
	}
}

func TestOutcomesOnUnresponsiveServer(t *testing.T) {
	s, node := fresh(t)
	a := voteRequest("k", owner())
	mustAcquire(t, s, a)
	node.Stall()
	short := a
	short.Limit = 500 * time.Millisecond
	_, err := s.Extend(t.Context(), short)
	wantOutcome(t, err, quorum.OutcomeUnknown)
	short.Key, short.Owner = "other", owner()
	_, err = s.Acquire(t.Context(), short)
	wantOutcome(t, err, quorum.OutcomeUndelivered) // only a read and a session request were sent
	short.Key, short.Owner = "k", a.Owner
	err = s.Release(t.Context(), short)
	wantOutcome(t, err, quorum.OutcomeUnknown)
	node.Resume()
	// The outcome of the release is unknown, so it is retried.
	a.Entomb = true
	_ = s.Release(t.Context(), a)
	mustAcquire(t, s, voteRequest("k", owner()))
}

func TestRequestToStoppedServerIsUndelivered(t *testing.T) {
	s, node := fresh(t)
	a := voteRequest("k", owner())
	mustAcquire(t, s, a)
	node.Stop()
	for verb, err := range map[string]error{
		"Acquire": func() error { _, err := s.Acquire(t.Context(), voteRequest("other", owner())); return err }(),
		"Release": s.Release(t.Context(), a),
	} {
		if got := quorum.OutcomeOf(err); got != quorum.OutcomeUndelivered {
			t.Errorf("%s on a stopped server: outcome %v (%v), want undelivered", verb, got, err)
		}
		if strings.Contains(err.Error(), a.Owner.Hex()) {
			t.Errorf("the error of %s reveals the owner ID", verb)
		}
	}
}

// TestLockOfKilledHolderExpires kills a process that holds a lock. The lock is free
// after twice the TTL, and never before the TTL.
func TestLockOfKilledHolderExpires(t *testing.T) {
	s, node := fresh(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestHolderProcess$")
	cmd.Env = append(os.Environ(), "QUORUM_CONSUL_HOLDER="+node.Addr)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != "held\n" {
		t.Fatalf("the holder process printed %q (error %v), want \"held\"", line, err)
	}
	_, err = s.Acquire(t.Context(), voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeContended)
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	killed := time.Now()
	var g quorum.Grant
	await(t, "the killed holder's lock to expire", func() bool {
		g, err = s.Acquire(t.Context(), voteRequest("k", owner()))
		return err == nil
	})
	if took := time.Since(began); took < minTTL {
		t.Errorf("a lock with a TTL of %v was free after only %v", minTTL, took)
	}
	if g.Previous != quorum.PreviousExpired {
		t.Errorf("Previous = %v, want expired", g.Previous)
	}
	t.Logf("free %v after the kill; TTL %v", time.Since(killed).Round(10*time.Millisecond), minTTL)
}

// TestHolderProcess is run as the process that is killed.
func TestHolderProcess(t *testing.T) {
	addr := os.Getenv("QUORUM_CONSUL_HOLDER")
	if addr == "" {
		return // not run by TestLockOfKilledHolderExpires
	}
	s := store(t, client(t, addr))
	mustAcquire(t, s, shortRequest("k", owner()))
	_, _ = os.Stdout.WriteString("held\n")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	<-ctx.Done()
}

// TestRemainingQuarantineTime reads a one-hour quarantine after 90 of the 120 minutes for which
// Consul keeps its session.
func TestRemainingQuarantineTime(t *testing.T) {
	t.Parallel()
	s := store(t, client(t, testserver.Consul(t).Addr))
	r := voteRequest("k", owner())
	r.MaxTTL = time.Hour
	_, err := s.Acquire(t.Context(), r)
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	s.SetWall(func() time.Time { return time.Now().Add(90 * time.Minute) })
	step, err := s.ReadStep(t.Context(), r)
	if err != nil || step.Left < 25*time.Minute || step.Left > 35*time.Minute {
		t.Errorf("Left = %v (error %v), want about 30m", step.Left, err)
	}
}
