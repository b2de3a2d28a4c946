//go:build linux

package pgstore_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/pgstore"
)

const shortTurn = 100 * time.Millisecond

// sendPaths has each way in which a store can send an Acquire.
var sendPaths = map[string]func(*testing.T, *pgstore.Store, quorum.Request) error{
	"fast": sendAcquire,
	"sweeping": func(t *testing.T, s *pgstore.Store, r quorum.Request) error {
		s.MakeSweepDue()
		return sendAcquire(t, s, r)
	},
	"batched": func(t *testing.T, s *pgstore.Store, r quorum.Request) error {
		s.AlwaysBatch()
		return sendAcquire(t, s, r)
	},
	"shared": func(t *testing.T, s *pgstore.Store, r quorum.Request) error {
		r.Mode = quorum.ModeShared
		return sendAcquire(t, s, r)
	},
}

func sendAcquire(t *testing.T, s *pgstore.Store, r quorum.Request) error {
	_, err := s.Acquire(t.Context(), r)
	return err
}

func TestPooledStorePollsSlowlyBesideALegacyWaiter(t *testing.T) {
	direct, schema, p := fresh(t)
	for name, c := range map[string]struct {
		change  string // of the other waiter's entry
		attempt uint32
		ticket  int64
		slow    bool
	}{
		"legacy waiter":         {"queue[1].claim = 100000", 2, 0, true},
		"request with a ticket": {"queue[1].claim = 100000", 2, time.Now().Add(time.Hour).UnixMicro(), true},
		"expired entry":         {"queue[1].claim = 100000, queue[1].until = 1, first_end = 1", 2, 0, true},
		"first attempt":         {"queue[1].claim = 100000", 1, 0, false},
		"current waiter":        {"queue = queue", 2, 0, false},
	} {
		for path, send := range sendPaths {
			t.Run(name+", "+path, func(t *testing.T) {
				key, pooled := t.Name(), store(t, p, pgstore.Schema(schema))
				pooled.LoseNotification()
				mustAcquire(t, pooled, newRequest(key+" finds the fast paths", owner()))
				mustAcquire(t, direct, newRequest(key, owner()))
				other, own := queued(key), queuedRequest(key, owner(), c.ticket)
				other.Claim, own.Claim, own.Owner.Attempt = shortTurn, shortTurn, c.attempt
				wantOutcome(t, send(t, pooled, other), quorum.OutcomeContended)
				run(t, p, fmt.Sprintf("update %s.lock set %s where name = $1", schema, c.change), []byte(key))

				wantOutcome(t, send(t, pooled, own), quorum.OutcomeContended)
				if fast, _ := pooled.MissesNotifications(key); fast == c.slow {
					t.Errorf("MissesNotifications = %v", fast)
				}
				if fast, _ := pooled.MissesNotifications("another key"); !fast {
					t.Error("another key is polled slowly, although the competitors for it stay fast")
				}
			})
		}
	}
}

// A legacy waiter that has missed its turn is absent from the queue for longer than many processes wait.
func TestLaterProcessesLearnOfALegacyWaiterUntilItsMarkExpires(t *testing.T) {
	direct, schema, p := fresh(t)
	for path, send := range sendPaths {
		t.Run(path, func(t *testing.T) {
			key := t.Name()
			update := func(change string) {
				run(t, p, fmt.Sprintf("update %s.lock set %s where name = $1", schema, change), []byte(key))
			}
			markEnd := func() int64 {
				return one[int64](t, p, fmt.Sprintf("select coalesce(tomb_until[1], 0) from %s.lock where name = $1", schema), []byte(key))
			}
			newProcessPollsFast := func() bool {
				s := store(t, p, pgstore.Schema(schema))
				s.LoseNotification()
				mustAcquire(t, s, newRequest(rand.Text(), owner())) // finds the fast paths
				r := queued(key)
				r.Claim, r.Owner.Attempt = shortTurn, 2
				wantOutcome(t, send(t, s, r), quorum.OutcomeContended)
				s.AwaitLegacyMarks()
				fast, _ := s.MissesNotifications(key)
				return fast
			}
			mustAcquire(t, direct, newRequest(key, owner()))
			if !newProcessPollsFast() || markEnd() != 0 {
				t.Fatal("a key without a legacy waiter is marked")
			}
			update("queue[1].claim = 100000")
			newProcessPollsFast()
			update("queue = null")
			if newProcessPollsFast() {
				t.Error("a process polls fast while the legacy waiter is out of the queue")
			}

			update("tomb_until[1] = tomb_until[1] - 6000000")
			end := markEnd()
			newProcessPollsFast()
			if markEnd() > end {
				t.Error("a process that found only the mark has extended it")
			}
			update("queue[1].claim = 100000")
			newProcessPollsFast()
			if markEnd() <= end {
				t.Error("a process that found the legacy waiter has not extended the mark")
			}

			update("queue = null, tomb_until[1] = 1")
			if !newProcessPollsFast() {
				t.Error("a process polls slowly after the mark has expired")
			}
		})
	}
}

func TestConcurrentPollsMarkEveryKeyWithALegacyWaiter(t *testing.T) {
	const keys = 20
	s, schema, p := fresh(t)
	poll := func(i int) {
		r := queued(fmt.Sprint(i))
		r.Claim, r.Owner.Attempt = shortTurn, 2
		if err := sendAcquire(t, s, r); quorum.OutcomeOf(err) != quorum.OutcomeContended {
			t.Errorf("Acquire(%q) = %v, want a rejection", r.Key, err)
		}
	}
	for i := range keys {
		mustAcquire(t, s, newRequest(fmt.Sprint(i), owner()))
		poll(i)
	}
	run(t, p, "update "+schema+".lock set queue[1].claim = 100000")
	s.LoseNotification()
	var polls sync.WaitGroup
	for i := range keys {
		polls.Go(func() { poll(i) })
	}
	polls.Wait()
	s.AwaitLegacyMarks()
	if n := one[int](t, p, "select count(tomb_owners) from "+schema+".lock"); n != keys {
		t.Errorf("%d of %d keys are marked", n, keys)
	}
}

// loseFirstMark returns a tracer that cancels the first statement that writes a mark.
func loseFirstMark() beforeQuery {
	var lost atomic.Bool
	return func(ctx context.Context, sql string) context.Context {
		if !strings.Contains(sql, ".release(") || lost.Load() {
			return ctx
		}
		lost.Store(true)
		ctx, cancel := context.WithCancel(ctx)
		cancel()
		return ctx
	}
}

func TestNextPollRepeatsALostMark(t *testing.T) {
	direct, schema, p := fresh(t)
	lossy := tracedPool(t, shared(t).URL(), loseFirstMark())
	s := store(t, lossy, pgstore.Schema(schema))
	s.LoseNotification()
	mustAcquire(t, direct, newRequest("k", owner()))
	wantOutcome(t, sendAcquire(t, direct, queued("k")), quorum.OutcomeContended)
	run(t, p, "update "+schema+".lock set queue[1].claim = 100000")
	for poll, want := range []int{0, 1} {
		r := queued("k")
		r.Owner.Attempt = 2
		wantOutcome(t, sendAcquire(t, s, r), quorum.OutcomeContended)
		s.AwaitLegacyMarks()
		if n := one[int](t, p, "select count(tomb_owners) from "+schema+".lock"); n != want {
			t.Errorf("%d keys are marked after poll %d, want %d", n, poll+1, want)
		}
	}
}
