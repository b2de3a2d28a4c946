package consulstore_test

import (
	"bytes"
	"io"
	"strconv"
	"sync"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// backUp takes a snapshot of the cluster and returns a function that restores it.
func backUp(t *testing.T, c *api.Client) (restore func()) {
	t.Helper()
	backup, _, err := c.Snapshot().Save(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer backup.Close()
	data, err := io.ReadAll(backup)
	if err != nil {
		t.Fatal(err)
	}
	return sync.OnceFunc(func() {
		if err := c.Snapshot().Restore(nil, bytes.NewReader(data)); err != nil {
			t.Error(err)
		}
	})
}

func mustSwap(t *testing.T, s *consulstore.Store, old, put string) (complete bool) {
	t.Helper()
	_, complete, err := s.SwapValue(t.Context(), longRequest("a"), old, put)
	if err != nil {
		t.Fatal(err)
	}
	return complete
}

// TestBackupRestoreIsDetectedDespiteLaterWrites restores a backup that lacks the vote on "b" and
// then writes to the store. A client that saw the vote must not be granted "b". If the writer saw
// it, no client may be granted "b".
func TestBackupRestoreIsDetectedDespiteLaterWrites(t *testing.T) {
	t.Parallel()
	c := client(t, testserver.Consul(t).Addr)
	held := longRequest("a")
	raised := func(token int64) quorum.Request { r := held; r.Floor = token + 5; return r }
	writes := map[string]func(t *testing.T, s *consulstore.Store, token int64, restore func()){
		"release": func(t *testing.T, s *consulstore.Store, _ int64, restore func()) {
			restore()
			mustRelease(t, s, held)
		},
		"acquire": func(t *testing.T, s *consulstore.Store, _ int64, restore func()) {
			s.AfterRead(restore)
			_, _ = s.Acquire(t.Context(), longRequest("c"))
		},
		"reacquire": func(t *testing.T, s *consulstore.Store, _ int64, restore func()) {
			restore()
			_, _ = s.Acquire(t.Context(), longRequest("cycled"))
		},
		"extend": func(t *testing.T, s *consulstore.Store, token int64, restore func()) {
			s.AfterRead(restore)
			mustExtend(t, s, raised(token))
		},
		"value": func(t *testing.T, s *consulstore.Store, _ int64, restore func()) {
			restore()
			mustSwap(t, s, "", "x")
		},
		"complete": func(t *testing.T, s *consulstore.Store, _ int64, restore func()) {
			restore()
			_ = s.CompleteValues(t.Context(), held, 0)
		},
	}
	for name, write := range writes {
		for _, writerSawVote := range []bool{true, false} {
			name := name + "/" + strconv.FormatBool(writerSawVote)
			t.Run(name, func(t *testing.T) {
				var clients [4]*consulstore.Store
				for i := range clients {
					clients[i] = store(t, c, consulstore.Prefix(name))
					clients[i].SetWitnessSlot(uint8(2 * i))
				}
				writer, holder, observer, newcomer := clients[0], clients[1], clients[2], clients[3]
				declareNew(t, writer)
				token := mustAcquire(t, writer, held).Token
				mustSwap(t, writer, "", "")
				cycle(t, writer, "cycled")
				cycle(t, writer, "cycled")
				restore := backUp(t, c)
				mustAcquire(t, holder, longRequest("b"))
				contender := observer
				if writerSawVote {
					observer, contender = writer, newcomer
				}
				if _, err := observer.Inspect(t.Context(), longRequest("b")); err != nil {
					t.Fatal(err)
				}
				write(t, writer, token, restore)
				_, err := contender.Acquire(t.Context(), longRequest("b"))
				wantOutcome(t, err, quorum.OutcomeQuarantined)
			})
		}
	}
}

func TestRestoreBetweenReadAndWriteGrantsNothing(t *testing.T) {
	s, node := fresh(t)
	cycle(t, s, "a") // leaves a session that survives the restore
	restore := backUp(t, client(t, node.Addr))
	cycle(t, s, "a")
	s.AfterRead(restore)
	_, err := s.Acquire(t.Context(), longRequest("b"))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
}

// TestRestoredVoteExpires restores a vote that was released. The client must stop reusing its
// session, because every renewal would extend the vote.
func TestRestoredVoteExpires(t *testing.T) {
	s, node := fresh(t)
	c := client(t, node.Addr)
	r := voteRequest("k", owner())
	r.TTL = 2 * minTTL
	mustAcquire(t, s, r)
	restore := backUp(t, c)
	_ = s.Release(t.Context(), r) // on a loaded machine the vote may have expired
	restore()
	await(t, "the restored vote to expire", func() bool {
		r.Owner = owner()
		_, _ = s.Acquire(t.Context(), r)
		return len(sessionsOf(t, c, "k")) == 0
	})
}

// TestNewClientsSeeOverdueQuarantine checks the overdue time, which lets short-lived clients end a
// quarantine while another member of the set is down.
func TestNewClientsSeeOverdueQuarantine(t *testing.T) {
	t.Parallel()
	c := client(t, testserver.Consul(t).Addr)
	r := voteRequest("", quorum.Owner{})
	r.MaxTTL = minTTL
	await(t, "the quarantine to be overdue by MaxTTL", func() bool {
		step, err := store(t, c).ReadStep(t.Context(), r)
		return err == nil && step.Over && step.Overdue >= r.MaxTTL
	})
}

// TestRestoredBackupIsQuarantined checks that a client that has seen a later state detects a restore.
func TestRestoredBackupIsQuarantined(t *testing.T) {
	s, node := fresh(t)
	c := client(t, node.Addr)
	mustRelease(t, s, func() quorum.Request { r := voteRequest("k", owner()); mustAcquire(t, s, r); return r }())
	backup, _, err := c.Snapshot().Save(nil)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(backup)
	if err != nil {
		t.Fatal(err)
	}
	_ = backup.Close()
	other := store(t, client(t, node.Addr))
	var token int64
	for range 3 {
		a := voteRequest("k", owner())
		token = mustAcquire(t, other, a).Token
		mustRelease(t, other, a)
	}
	held := voteRequest("held", owner())
	mustAcquire(t, s, held)
	if err := c.Snapshot().Restore(nil, bytes.NewReader(text)); err != nil {
		t.Fatal(err)
	}
	_, err = s.Acquire(t.Context(), voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	first, err := s.ReadStep(t.Context(), voteRequest("", quorum.Owner{}))
	if err != nil {
		t.Fatal(err)
	}
	// The other client has seen later states too. It must not begin a second
	// quarantine.
	_, err = other.Acquire(t.Context(), voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	second, err := other.ReadStep(t.Context(), voteRequest("", quorum.Owner{}))
	if err != nil || second.Quarantine != first.Quarantine {
		t.Errorf("the quarantine changed from %q to %q (error %v) when a second client detected the restore", first.Quarantine, second.Quarantine, err)
	}
	endQuarantine(t, s, first.Step)
	if g := mustAcquire(t, other, voteRequest("k", owner())); g.Token <= token {
		t.Errorf("token %d after the restore, want more than %d", g.Token, token)
	}
}
