package api_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/soak"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// inLossyBubble is like inBubble, with stores that may lose data.
func inLossyBubble(t *testing.T, n int, f func(t *testing.T, b *bed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, newBed(t, n, quorum.Consensus(), memstore.Forgetful())) })
}

// down makes every call to the stores fail.
func (b *bed) down(stores ...int) {
	for _, i := range stores {
		b.spoil[i].Set(storetest.Always(storetest.Fail(nil)))
	}
}

func TestRestartedNodeIsQuarantined(t *testing.T) {
	// A holds stores 1 and 2 while 3 is down. Then 2 restarts empty and 3 returns, so 2 and 3 form
	// a quorum that is unaware of A.
	schedule := func(t *testing.T, b *bed, restart func(second int)) (holder *quorum.Lease, contender error) {
		order := b.queryOrder("k")
		b.down(order[2])
		holder = must(t, b.locker(quorum.NoRenew()), "k")
		b.settle()
		restart(order[1])
		b.heal(order[2])
		b.down(order[0]) // the contender cannot reach A's node
		_, contender = b.locker().Acquire(t.Context(), "k", quorum.Wait(5*time.Second))
		return holder, contender
	}
	t.Run("with quarantine", func(t *testing.T) {
		inLossyBubble(t, 3, func(t *testing.T, b *bed) {
			holder, err := schedule(t, b, func(second int) { b.memory[second].Restart(false) })
			if matchedErrors(err) != "ErrNoQuorum DeadlineExceeded" || holder.Err() != nil {
				t.Errorf("the contender got %v while A holds the lock (%v), want ErrNoQuorum", err, holder.Err())
			}
			quarantined := b.eventsOf(quorum.EventQuarantine)
			if len(quarantined) == 0 || quarantined[0].Left <= 0 || quarantined[0].Left > time.Minute {
				t.Errorf("quarantine events: %+v", quarantined)
			}
		})
	})
	t.Run("after a restart with its data", func(t *testing.T) {
		// A server that restarts cannot know what it lost.
		inLossyBubble(t, 3, func(t *testing.T, b *bed) {
			holder, err := schedule(t, b, func(second int) { b.memory[second].Restart(true) })
			if err == nil || holder.Err() != nil {
				t.Errorf("the contender acquired the lock while A holds it (%v)", holder.Err())
			}
		})
	})
	t.Run("without quarantine a contender acquires the lock", func(t *testing.T) {
		inLossyBubble(t, 3, func(t *testing.T, b *bed) {
			holder, err := schedule(t, b, func(second int) {
				b.spoil[second].Replace(memstore.New(b.memory[second].Name(), memstore.WithClock(clock.Go())))
			})
			if err != nil || holder.Err() != nil {
				t.Errorf("the schedule does not reproduce the violation: the contender got %v, A has %v; want two holders", err, holder.Err())
			}
		})
	})
}

func TestTokensIncreaseAfterAMinorityLostData(t *testing.T) {
	// Store 1's counter is far ahead when it is lost.
	for _, n := range []int{3, 5} {
		for _, keep := range []bool{false, true} {
			inLossyBubble(t, n, func(t *testing.T, b *bed) {
				l := b.locker()
				for range 50 {
					b.raiseCounter("k", 0)
				}
				last := b.acquireAbove(l, "k", 0)
				for i := range (n - 1) / 2 {
					b.memory[i].Restart(keep)
				}
				last = b.acquireAbove(l, "k", last)
				last = b.recoverAll(l, "k", last)
				refilled := b.eventsOf(quorum.EventRefilled)
				if len(refilled) != (n-1)/2 || refilled[0].Err != nil {
					t.Fatalf("N=%d: recovery events: %+v, want %d, each backed by a quorum", n, refilled, (n-1)/2)
				}
				// From here on, the quorum includes every store that lost data.
				for i := range (n - 1) / 2 {
					b.down(n - 1 - i)
				}
				b.acquireAbove(l, "k", last)
			})
		}
	}
}

// recoverAll keeps acquiring until the Locker has found every store that lost data and their
// quarantines have ended.
func (b *bed) recoverAll(l *quorum.Locker, key string, last int64) int64 {
	for range 5 {
		time.Sleep(31 * time.Second)
		last = b.acquireAbove(l, key, last)
	}
	return last
}

// raiseCounter raises the counter of a key in a single store.
func (b *bed) raiseCounter(key string, store int) {
	b.t.Helper()
	b.holdAsContender(key, time.Second, store)
	r := b.request(key)
	r.Owner.ID[0] = byte(100 + store)
	if err := b.memory[store].Release(b.t.Context(), r); err != nil {
		b.t.Fatal(err)
	}
}

func TestAllStoresLostData(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		l := b.locker()
		last := int64(0)
		for range 3 {
			// A recovered store's high-water mark can be up to one interval ahead of its clock.
			// Clocks alone keep tokens in order only after that interval.
			time.Sleep(10 * time.Minute)
			last = b.acquireAbove(l, "k", last)
			for _, m := range b.memory {
				m.Restart(false)
			}
			start, before := time.Now(), len(b.eventsOf(quorum.EventRefilled))
			last = b.acquireAbove(l, "k", last)
			within(t, "the recovery", time.Since(start), time.Minute, time.Minute+5*time.Second)
			last = b.recoverAll(l, "k", last)
			refilled := b.eventsOf(quorum.EventRefilled)[before:]
			if len(refilled) != 3 {
				t.Fatalf("recovery events: %+v, want 3", refilled)
			}
			alone := 0
			for _, e := range refilled {
				if e.Err != nil && strings.Contains(e.Err.Error(), "clocks") {
					alone++
				}
			}
			if alone == 0 {
				t.Errorf("no event warns that token order depends on the servers' clocks: %+v", refilled)
			}
		}
	})
}

func TestSingleStoreLosesDataWithinOneTokenInterval(t *testing.T) {
	inLossyBubble(t, 1, func(t *testing.T, b *bed) {
		l := b.locker(quorum.MaxTTL(20 * time.Second))
		last := int64(0)
		for range 5 {
			last = b.acquireAbove(l, "k", last)
			b.memory[0].Restart(false)
		}
		b.acquireAbove(l, "k", last)
	})
}

func TestRepairAfterARestart(t *testing.T) {
	// The nodes restart empty one after another, one renewal apart.
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		lease := must(t, b.locker(quorum.TTL(3*time.Second)), "k")
		b.settle()
		for round := range 6 {
			b.memory[round%3].Restart(false)
			time.Sleep(1500 * time.Millisecond)
			if b.storesHolding("k") != 3 {
				t.Errorf("after restart %d and a renewal %d stores hold the lock, want 3", round+1, b.storesHolding("k"))
			}
		}
		if lease.Err() != nil {
			t.Errorf("the lease reports %v", lease.Err())
		}
		if _, err := b.locker().TryAcquire(t.Context(), "k"); err == nil {
			t.Error("a contender acquired the lock")
		}
	})
}

func TestDataLossInsideNestedSets(t *testing.T) {
	inNestedBubble(t, func(t *testing.T, b *bed) {
		l := b.locker()
		last := b.acquireAbove(l, "k", 0)
		b.memory[0].Restart(false) // one of zone a: the other two know the tokens
		for n := range nodes {
			b.memory[nodes+n].Restart(false) // all of zone b: no store of it knows the tokens
		}
		last = b.acquireAbove(l, "k", last) // zones a and c
		last = b.recoverAll(l, "k", last)
		alone, vouched := map[string]bool{}, map[string]bool{}
		for _, e := range b.eventsOf(quorum.EventRefilled) {
			if e.Err != nil {
				alone[e.Store] = true
			} else {
				vouched[e.Store] = true
			}
		}
		if !vouched["a0"] || len(alone) == 0 || alone["a0"] || len(alone)+len(vouched) != 4 {
			t.Errorf("recovered with a quorum: %v, without: %v; want a0 with its zone's quorum, and all of zone b, at least one without", vouched, alone)
		}
		for n := range nodes {
			b.down(2*nodes + n)
		}
		b.acquireAbove(l, "k", last) // zones a and b
	}, memstore.Forgetful())
}

func TestOverlappingQuorums(t *testing.T) {
	random := soak.NewRandom()
	inBubble(t, 5, func(t *testing.T, b *bed) {
		l := b.locker(quorum.Backoff(time.Millisecond, time.Millisecond))
		for range 50 {
			b.raiseCounter("k", 0)
		}
		b.down(3, 4)
		a := b.acquireAbove(l, "k", 0)
		b.heal(3, 4)
		b.down(0, 1)
		last := b.acquireAbove(l, "k", a)
		b.heal(0, 1)
		for i := range 200 {
			away := random.Perm(5)[:2]
			if i%7 == 0 {
				b.raiseCounter("k", away[0]) // an attempt that failed
			}
			b.down(away...)
			last = b.acquireAbove(l, "k", last)
			if t.Failed() {
				t.Fatalf("without stores %v, in acquisition %d", away, i)
			}
			b.heal(away...)
		}
	})
}

// Each night a new process makes one attempt, and each day one server loses its data. The process
// exits before the quarantine that it started has elapsed, so the next process must complete the
// recovery.
func TestShortLivedClientsCompleteRecovery(t *testing.T) {
	for _, options := range [][]quorum.Option{{quorum.Wait(0)}, {quorum.FailOnOutage()}} {
		inLossyBubble(t, 3, func(t *testing.T, b *bed) {
			last := b.acquireAbove(b.locker(), "job", 0)
			for night := range 12 {
				time.Sleep(23 * time.Hour)
				b.memory[night%3].Restart(false)
				time.Sleep(time.Hour)
				l := b.locker()
				lease, err := l.Acquire(t.Context(), "job", options...)
				if err != nil {
					t.Fatalf("night %d: %v", night, err)
				}
				if lease.Token() <= last {
					t.Errorf("night %d: token %d after %d", night, lease.Token(), last)
				}
				last = lease.Token()
				if err := l.Close(t.Context()); err != nil {
					t.Error(err)
				}
			}
			if failed := b.eventsOf(quorum.EventFailed); len(failed) > 0 {
				t.Errorf("failures were reported although each attempt got the lock: %+v", failed)
			}
		})
	}
}

// TestRenewingHolderRecoversRestartedStores restarts a store while a lock is only held and renewed.
func TestRenewingHolderRecoversRestartedStores(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		l := b.locker()
		must(t, l, "k")
		time.Sleep(time.Hour)
		for i, m := range b.memory {
			m.Restart(i == 0)
			time.Sleep(2 * time.Minute)
			if n := len(b.eventsOf(quorum.EventRefilled)); n != i+1 {
				t.Fatalf("%d stores recovered after %d restarts", n, i+1)
			}
		}
		status, err := l.Inspect(t.Context(), "k")
		if err != nil || status.Verdict != quorum.VerdictHeld || status.Stores[2].State.Quarantine {
			t.Errorf("status %+v, %v", status, err)
		}
	})
}

// recoverUnneeded erases the last store in the query order of k. The store must recover even though
// no acquisition of k needs it.
func (b *bed) recoverUnneeded() (l *quorum.Locker, last int) {
	b.t.Helper()
	l = b.locker()
	b.acquireAbove(l, "k", 0)
	last = b.queryOrder("k")[2]
	b.memory[last].Restart(false)
	for range 4 {
		time.Sleep(31 * time.Second)
		b.acquireAbove(l, "k", 0)
	}
	if n := b.eventsOf(quorum.EventRefilled); len(n) != 1 || n[0].Store != b.memory[last].Name() || n[0].Err != nil {
		b.t.Errorf("recovery events: %+v, want one for the store that no acquisition needed", n)
	}
	return l, last
}

func TestRecoverySweepRunsAndStops(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		l, last := b.recoverUnneeded()
		b.memory[last].Restart(false)
		time.Sleep(time.Minute)
		b.acquireAbove(l, "k", 0) // finds it in quarantine
		if err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
		b.settle()
		before := b.calls(storetest.VerbReadStep, storetest.VerbRaise)
		time.Sleep(10 * time.Minute)
		if after := b.calls(storetest.VerbReadStep, storetest.VerbRaise); after != before {
			t.Errorf("%d recovery calls after Close", after-before)
		}
	})
}

func TestRecoverySweepCoversErasableStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		var members []quorum.Store
		for _, m := range b.memory {
			members = append(members, fileLike(m))
		}
		set := mustCombine(t, quorum.Consensus(), members...)
		b.set = set
		b.recoverUnneeded()
	})
}

// One of three stores restarts while another is unresponsive. Recovery waits for the unresponsive
// store, which may have higher tokens, but only for a limited time, because it may never return.
func TestUnresponsiveStoreDelaysRecoveryOfAnother(t *testing.T) {
	for _, returns := range []bool{true, false} {
		inLossyBubble(t, 3, func(t *testing.T, b *bed) {
			l := b.locker()
			last := b.acquireAbove(l, "k", 0)
			b.memory[1].Restart(false)
			b.down(0)
			if _, err := l.Acquire(t.Context(), "k", quorum.Wait(100*time.Second)); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Fatalf("one store votes, one is unresponsive, one lost its data: %v", err)
			}
			if e := b.eventsOf(quorum.EventQuarantine); len(e) != 2 || e[1].Err == nil || !strings.Contains(e[1].Err.Error(), "restore the unresponsive store") {
				t.Errorf("quarantine events: %+v, want one that mentions the unresponsive store", e)
			}
			status, err := b.locker().Inspect(t.Context(), "free")
			if err != nil || status.Verdict != quorum.VerdictUnknown || status.Stores[1].State.QuarantineLeft == 0 {
				t.Errorf("status while no quorum is available: %+v, %v", status, err)
			}
			if returns {
				b.heal(0)
			}
			last = b.acquireAbove(l, "k", last)
			b.settle()
			refilled := b.eventsOf(quorum.EventRefilled)
			if len(refilled) != 1 || (refilled[0].Err == nil) != returns {
				t.Errorf("after the unresponsive store returned: %v; recovery events: %+v", returns, refilled)
			}
			b.heal(0)
			b.acquireAbove(l, "k", last)
		})
	}
}

// This is TestShortLivedClientsCompleteRecovery with one store permanently down.
func TestShortLivedClientsCompleteRecoveryWithDeadStore(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		last := b.acquireAbove(b.locker(), "job", 0)
		b.down(2)
		for night := range 6 {
			b.memory[night%2].Restart(false)
			l := b.locker()
			if _, err := l.TryAcquire(t.Context(), "job"); !errors.Is(err, quorum.ErrNoQuorum) {
				t.Errorf("night %d: right after the restart: %v", night, err)
			}
			_ = l.Close(t.Context())
			time.Sleep(24 * time.Hour)
			l = b.locker()
			lease, err := l.TryAcquire(t.Context(), "job")
			if err != nil || lease.Token() <= last {
				t.Fatalf("night %d: %v, after token %d", night, err, last)
			}
			last = lease.Token()
			_ = l.Close(t.Context())
		}
	})
}

// fileLike returns a durable store whose record can be deleted externally, like a file.
func fileLike(memory *memstore.Store) quorum.Store {
	s := storetest.Spoil(memory)
	s.Pretend(func(l *quorum.Limits) { l.Forgets, l.Reach = false, quorum.ReachHost })
	return s
}
