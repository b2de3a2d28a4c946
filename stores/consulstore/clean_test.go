package consulstore_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// TestTokensIncreaseDuringCleanup acquires new and existing keys on 50 goroutines and two
// clients, while the clock jumps ahead and idle counters are deleted. The tokens of every key must
// increase.
func TestTokensIncreaseDuringCleanup(t *testing.T) {
	random := soak.NewRandom()
	s, node := fresh(t)
	other := store(t, client(t, node.Addr))
	j := &wallClock{}
	j.of(s)
	j.of(other)
	var requests atomic.Int64
	acceptance.CounterCleanup{
		Clients: []quorum.Store{s, other}, Workers: 50, Rounds: 12,
		Request: func(worker, round int) quorum.Request {
			if requests.Add(1)%20 == 0 { // tied to progress, since each jump fails all pending writes
				j.Advance(2 * time.Hour)
			}
			r := longRequest(fmt.Sprintf("name %d", random.IntN(4)))
			if r.Limit = time.Minute; round%4 == 0 {
				r.Key = fmt.Sprintf("fresh %d %d", worker/2, round)
			}
			return r
		},
		Clean: func(t *testing.T) (int, error) {
			return s.Clean(t.Context())
		},
	}.Run(t)
}

// TestCounterCreatedAndDeletedIsDetected shows why transactions compare the record. One client
// reads a key without a counter. Another creates the counter, which is deleted after the
// high-water mark advances. When the first client writes, the counter is absent again.
func TestCounterCreatedAndDeletedIsDetected(t *testing.T) {
	for _, blind := range []bool{false, true} {
		t.Run(fmt.Sprintf("blind=%v", blind), func(t *testing.T) {
			s, node := fresh(t)
			other := store(t, client(t, node.Addr))
			j := &wallClock{}
			j.of(other)
			if blind {
				s.IgnoreRecord()
			}
			var theirs int64
			once := sync.OnceFunc(func() {
				r := voteRequest("k", owner())
				theirs = mustAcquire(t, other, r).Token
				mustRelease(t, other, r)
				j.skipRetention()
				moved := voteRequest("another name", owner())
				mustAcquire(t, other, moved) // advances the high-water mark
				mustRelease(t, other, moved)
				await(t, "the counter to be deleted", func() bool {
					if _, err := other.Clean(t.Context()); err != nil {
						t.Error(err)
					}
					state, err := other.Inspect(t.Context(), voteRequest("k", owner()))
					return err == nil && state.Counter == 0
				})
			})
			s.AfterRead(once)
			ours := mustAcquire(t, s, voteRequest("k", owner())).Token
			if grew := ours > theirs; grew == blind {
				t.Errorf("token %d after %d; record comparison enabled: %v", ours, theirs, !blind)
			}
		})
	}
}

// TestHighWaterMarkNeverDecreases checks that a clock that is behind does not move the high-water
// mark, and that one far ahead advances it by at most 2^14 per request.
func TestHighWaterMarkNeverDecreases(t *testing.T) {
	s, node := fresh(t)
	step := func() int64 {
		t.Helper()
		got, err := s.ReadStep(t.Context(), voteRequest("", quorum.Owner{}))
		if err != nil {
			t.Fatal(err)
		}
		return got.Step
	}
	before := step()
	wrong := store(t, client(t, node.Addr))
	use := func() error {
		r := voteRequest("k", owner())
		_, err := wrong.Acquire(t.Context(), r)
		if err == nil {
			mustRelease(t, wrong, r)
		}
		return err
	}
	wrong.SetWall(func() time.Time { return time.Now().Add(-time.Hour) })
	if err := use(); err != nil || step() > before+1 {
		t.Errorf("a clock that is an hour behind moved the high-water mark from %d to %d (%v)", before, step(), err)
	}
	wrong.SetWall(func() time.Time { return time.Now().AddDate(10, 0, 0) })
	if err := use(); err != nil || step() > before+1+consulstore.StepMost {
		t.Errorf("a clock that is ten years ahead moved the high-water mark from %d to %d in one cycle (%v)", before, step(), err)
	}
	wrong.SetWall(func() time.Time { return time.Now().AddDate(1000, 0, 0) })
	if err := use(); quorum.OutcomeOf(err) != quorum.OutcomeGranted || step() > before+2+2*consulstore.StepMost {
		t.Errorf("with a clock that is 1,000 years ahead: error %v, high-water mark %d", err, step())
	}
}

func TestCounterInUseIsNotDeleted(t *testing.T) {
	s, _ := fresh(t)
	j := &wallClock{}
	j.of(s)
	held, idle := voteRequest("held", owner()), voteRequest("idle", owner())
	mustAcquire(t, s, held)
	token := mustAcquire(t, s, idle).Token
	mustRelease(t, s, idle)
	if n, err := s.Clean(t.Context()); n != 0 || err != nil {
		t.Errorf("Clean deleted %d recently used counters (error %v)", n, err)
	}
	j.skipRetention()
	mustExtend(t, s, held) // advances the high-water mark, which starts a cleanup
	await(t, "the idle counter to be deleted", func() bool {
		state, err := s.Inspect(t.Context(), idle)
		return err == nil && state.Counter == 0
	})
	if state, err := s.Inspect(t.Context(), held); err != nil || state.Counter == 0 {
		t.Errorf("Inspect of the held lock = %+v, %v; want its counter", state, err)
	}
	mustExtend(t, s, held)
	if g := mustAcquire(t, s, idle); g.Token <= token {
		t.Errorf("token %d after the counter was deleted, want more than %d", g.Token, token)
	}
}

// useKeys locks and releases perWorker new keys on each of 128 goroutines.
func useKeys(t *testing.T, s quorum.Store, round, perWorker int) {
	var workers sync.WaitGroup
	for worker := range 128 {
		workers.Go(func() {
			for i := range perWorker {
				r := longRequest(fmt.Sprintf("order:%d-%d-%d", round, worker, i))
				r.Limit = time.Minute
				_, err := s.Acquire(t.Context(), r)
				if err == nil {
					err = s.Release(t.Context(), r)
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	workers.Wait()
}

func storedOrders(t *testing.T, c *api.Client) int {
	t.Helper()
	keys, _, err := c.KV().Keys("quorum/:name/order", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	return len(keys)
}

func TestStoredKeysLevelOffUnderLoad(t *testing.T) {
	s, node := fresh(t)
	c, wall, perWorker := client(t, node.Addr), &wallClock{}, soak.Pick(2, 30)
	wall.of(s)
	for round := range 3 {
		useKeys(t, s, round, perWorker)
		t.Logf("%d keys used, %d stored", 128*perWorker*(round+1), storedOrders(t, c))
		await(t, "the keys of earlier rounds to be deleted", func() bool {
			wall.Advance(time.Second) // a sweep that was still running has missed some
			cycle(t, s, "other")
			return storedOrders(t, c) <= 128*perWorker
		})
		wall.Advance(2 * time.Hour)
	}
}

func TestShortLivedClientsDeleteIdleKeys(t *testing.T) {
	s, node := fresh(t)
	c := client(t, node.Addr)
	useKeys(t, s, 0, soak.Pick(3, 16))
	dead := waiter(owner(), 0)
	dead.Key, dead.Wait = "order:abandoned", quorum.WaitQueue
	_, err := s.Acquire(t.Context(), dead)
	wantOutcome(t, err, quorum.OutcomeReady)
	_ = s.Close()

	now := time.Now().Add(2 * time.Hour)
	for clients := 0; storedOrders(t, c) > 0; clients++ {
		t.Logf("%d keys after %d clients", storedOrders(t, c), clients)
		if clients == 20 {
			t.Fatal("idle keys remain")
		}
		now = now.Add(time.Minute)
		brief := store(t, c)
		brief.SetWall(func() time.Time { return now })
		cycle(t, brief, "job")
		_ = brief.Close()
	}
}

// TestCorruptKeyDoesNotAffectOthers checks that a corrupt value neither stops the cleanup of other
// keys nor causes a panic.
func TestCorruptKeyDoesNotAffectOthers(t *testing.T) {
	s, node := fresh(t)
	now := time.Now()
	s.SetWall(func() time.Time { return now })
	for i := range 5 {
		r := voteRequest(fmt.Sprint("idle", i), owner())
		mustAcquire(t, s, r)
		mustRelease(t, s, r)
	}
	c := client(t, node.Addr)
	if _, err := c.KV().Put(&api.KVPair{Key: "quorum/" + consulstore.LockDir("a") + "count", Value: []byte("garbage")}, nil); err != nil {
		t.Fatal(err)
	}
	session, _, err := c.Session().CreateNoChecks(&api.SessionEntry{TTL: "60s"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	manualVote := &api.KVPair{
		Key: "quorum/" + consulstore.LockDir("b") + "vote/" + session, Session: session, Value: []byte(`{"owner":"ops","token":1,"ttl":60000000}`),
	}
	if ok, _, err := c.KV().Acquire(manualVote, nil); !ok || err != nil {
		t.Fatal(ok, err)
	}
	for _, name := range []string{"a", "b"} {
		_, err := s.Acquire(t.Context(), voteRequest(name, owner()))
		if wantOutcome(t, err, quorum.OutcomeUndelivered); !strings.Contains(err.Error(), "corrupt") {
			t.Errorf("Acquire(%q) = %v, want an error that reports a corrupt value", name, err)
		}
	}
	now = now.Add(time.Hour)
	mustAcquire(t, s, voteRequest("held", owner())) // advances the high-water mark, which may start a cleanup
	await(t, "the idle locks to be deleted", func() bool {
		_, err := s.Clean(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		keys, _, err := c.KV().Keys("quorum/"+consulstore.LockDir("idle")[:len(consulstore.LockDir("idle"))-1], "", nil)
		return err == nil && len(keys) == 0
	})
}
