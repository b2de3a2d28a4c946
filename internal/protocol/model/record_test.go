package model_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

func TestStoreEnforcesItsFingerprint(t *testing.T) {
	other := func(r *core.Request) { r.Set = 0xbad }
	cases(t, map[string]func(*node){
		"the first request sets the fingerprint": func(n *node) {
			n.granted(acquire(1, 1), 1)
			a := n.rejected(acquire(2, 1, other), core.Mismatch, true)
			if want := "it serves the set 000000000000feed and was asked for the set 0000000000000bad: do all clients list the same stores, strategy and MaxTTL?"; a.Reason != want {
				n.Errorf("reason %q, want %q", a.Reason, want)
			}
			n.rejected(extend(1, 1, other), core.Mismatch, false)
			if a := n.do(core.Request{Verb: core.ReadStep, MaxTTL: maxTTL, Set: 0xbad}); a.Outcome != core.Mismatch {
				n.Errorf("read step = %s, want mismatch", a.Outcome)
			}
		},
		"a release does not set the fingerprint": func(n *node) {
			n.rejected(release(1, 1, other), core.NotHeld, true)
			n.granted(acquire(1, 1), 1)
		},
		"another set's MaxTTL shortens neither a quarantine nor a vote": func(n *node) {
			short := func(r *core.Request) { r.Set, r.MaxTTL, r.TTL = 0xbad, time.Second, time.Second }
			n.granted(acquire(1, 1), 1)
			n.rejected(acquire(2, 1, short), core.Mismatch, true)
			n.rejected(release(2, 1, short), core.NotHeld, true)
			n.advance(2 * time.Second)
			n.granted(extend(1, 1), 1)
			n.store.Restart(n.store, "run2")
			n.rejected(acquire(2, 1, short), core.Mismatch, true)
			n.rejected(release(2, 1, short), core.NotHeld, true)
			if a := n.quarantined(acquire(2, 1)); a.Left != maxTTL {
				n.Errorf("the quarantine lasts %v, want %v", a.Left, maxTTL)
			}
		},
	})
}

func TestOutOfRangeRequestsAreRejected(t *testing.T) {
	maxFloor := core.FloorReach
	cases(t, map[string]func(*node){
		"TTL": func(n *node) {
			n.invalid(acquire(1, 1, withTTL(0)))
			n.invalid(acquire(1, 1, withTTL(maxTTL+1)))
			n.granted(acquire(1, 1, withTTL(maxTTL)), 1)
			n.invalid(extend(1, 1, withTTL(-1)))
		},
		"MaxTTL": func(n *node) {
			n.invalid(acquire(1, 1, func(r *core.Request) { r.MaxTTL = 0 }))
			n.invalid(core.Request{Verb: core.ReadStep, Set: set})
		},
		"floor: 2^40 above the clock's step": func(n *node) {
			n.invalid(acquire(1, 1, floor(maxFloor+1)))
			n.invalid(acquire(1, 1, repair(maxFloor+1)))
			n.invalid(acquire(1, 1, floor(-start-1)))
			n.invalid(acquire(1, 1, repair(-start)))
			n.votes(0)
			n.granted(acquire(1, 1, floor(maxFloor)), maxFloor)
			n.invalid(extend(1, 1, floor(maxFloor+1)))
			n.granted(extend(1, 1), maxFloor)
		},
		"floor: the limit does not rise with each request": func(n *node) {
			n.granted(acquire(1, 1, floor(maxFloor)), maxFloor)
			n.invalid(acquire(1, 2, floor(maxFloor+1)))
		},
		"floor: 2^40 above the base": func(n *node) {
			base := int64(1000) << core.StepBits
			n.released(raise(core.RaiseRequest{Step: step + 999}))
			n.invalid(acquire(1, 1, floor(base+maxFloor+1)))
			n.granted(acquire(1, 1, floor(base+maxFloor)), base+maxFloor)
		},
		"2^53": func(n *node) {
			const last = core.TokenLimit - 1 - start
			n.released(raise(core.RaiseRequest{Step: core.TokenLimit>>core.StepBits - 2}))
			n.invalid(acquire(1, 1, floor(last+1)))
			n.granted(acquire(1, 1, floor(last)), last)
			n.granted(acquire(1, 1), last)
			n.granted(extend(1, 1, floor(last)), last)
			n.invalid(acquire(2, 1, force))
			n.granted(extend(1, 1), last) // the rejected request did not remove the vote
			n.granted(acquire(1, 2, convert, shared), last)
			n.invalid(acquire(1, 3, convert))
			n.released(release(1, 2))
			n.invalid(acquire(2, 1))
			n.invalid(acquire(2, 1, shared))
			n.granted(acquire(2, 1, repair(last)), last)
		},
	})
}

func TestIdleKeyIsDroppedOnceHighWaterMarkPassesCounter(t *testing.T) {
	n := newNode(t)
	n.granted(acquire(1, 1), 1)
	n.released(release(1, 1))
	n.advance(ttl + core.CounterRest - time.Microsecond)
	if n.store.Sweep(n.now); n.store.NumKeys() != 1 {
		t.Fatal("the key was dropped before CounterRest had elapsed")
	}
	n.advance(time.Microsecond)
	if n.store.Sweep(n.now); n.store.NumKeys() != 0 {
		t.Fatal("the key was kept after CounterRest had elapsed")
	}
	n.granted(acquire(1, 1), 2<<core.StepBits+1)
}

func TestKeyInUseIsKept(t *testing.T) {
	cases(t, map[string]func(*node){
		"a vote": func(n *node) {
			n.granted(acquire(1, 1), 1)
			if n.store.Sweep(n.now); n.store.NumKeys() != 1 {
				n.Error("the key was dropped while in use")
			}
		},
		"a tombstone": func(n *node) {
			n.rejected(release(1, 1, entomb), core.NotHeld, true)
			n.advance(maxTTL)
			if n.store.Sweep(n.now); n.store.NumKeys() != 1 {
				n.Error("the key was dropped while in use")
			}
			n.advance(time.Second)
			if n.store.Sweep(n.now); n.store.NumKeys() != 0 {
				n.Error("the key was kept after its tombstone expired")
			}
		},
	})
	n := newNode(t)
	n.granted(acquire(1, 1, withTTL(maxTTL)), 1)
	for range 20 { // for longer than counters are kept
		n.advance(maxTTL - time.Second)
		n.store.Sweep(n.now)
		n.granted(extend(1, 1, withTTL(maxTTL)), 1)
	}
	n.released(release(1, 1))
	n.granted(acquire(2, 1), 2)
}

func TestClockMovesBackward(t *testing.T) {
	cases(t, map[string]func(*node){
		"a vote ends at most MaxTTL from now": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.advance(-time.Hour)
			if a := n.rejected(acquire(2, 1), core.Contended, true); a.Left != maxTTL {
				n.Errorf("left %v, want %v", a.Left, maxTTL)
			}
			n.advance(maxTTL)
			n.granted(acquire(2, 1), 2)
		},
		"a quarantine ends at most MaxTTL from now": func(n *node) {
			n.store.Restart(n.store, "run2")
			old := n.reading().Quarantine
			n.advance(-time.Hour)
			if a := n.quarantined(acquire(2, 1)); a.Left != maxTTL {
				n.Errorf("left %v, want %v", a.Left, maxTTL)
			}
			n.advance(maxTTL)
			n.quarantined(raise(core.RaiseRequest{Quarantine: old}))
			n.released(raise(core.RaiseRequest{Quarantine: n.reading().Quarantine}))
		},
		"a tombstone ends at most twice MaxTTL from now": func(n *node) {
			n.rejected(release(1, 1, entomb), core.NotHeld, true)
			n.advance(-time.Hour)
			n.rejected(acquire(1, 1), core.Contended, true)
			n.advance(2 * maxTTL)
			n.granted(acquire(1, 1), 1<<core.StepBits+1)
		},
		"a jump seen only by another set's release keeps the counter": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.released(release(1, 1))
			n.advance(time.Hour)
			n.rejected(release(2, 1, func(r *core.Request) { r.Set = 0xbad }), core.NotHeld, true)
			n.advance(-time.Hour)
			n.granted(acquire(2, 1), 2)
		},
		"tokens increase after a jump drops the counter": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.advance(time.Hour)
			n.store.Sweep(n.now)
			n.advance(-time.Hour)
			if a := n.do(acquire(2, 1)); a.Token <= start+1 {
				n.Errorf("token start%+d, want above start+1", a.Token-start)
			}
		},
	})
}

func TestZeroStoreHasNoRecord(t *testing.T) {
	n := &node{t, &model.Store{}, epoch}
	n.quarantined(acquire(1, 1))
	if r := n.reading(); r.Step != 0 || r.Quarantine == "" {
		t.Errorf("unexpected record %+v, want step 0 and a quarantine", r)
	}
	n.advance(maxTTL)
	n.released(raise(core.RaiseRequest{Quarantine: n.reading().Quarantine}))
	n.granted(acquire(1, 1), 1<<core.StepBits+1)
}

// A server restarts without its votes, and with counters that may be out of date. The
// step alone keeps the tokens in order.
func TestResumeVoidsVotesAndKeepsTokenOrder(t *testing.T) {
	rec, older := model.NewRecord("a", "boot1", epoch), model.KeyState{}
	last := model.Apply(&rec, &older, acquire(1, 1), epoch).Token
	newer := older.Clone()
	for attempt := range uint32(100) {
		last = model.Apply(&rec, &newer, acquire(1, 2+attempt), epoch).Token
	}
	now := epoch.Add(time.Second)
	rec.Resume("boot2", now)
	for name, left := range map[string]model.KeyState{"older": older, "gone": {}} {
		left, rec := left.Clone(), rec
		left.Void(&rec, now)
		if a := model.Apply(&rec, &left, extend(1, 1), now); a.Outcome != core.NotHeld {
			t.Errorf("%s: extending a vote from before the restart = %s, want not held", name, a.Outcome)
		}
		if a := model.Apply(&rec, &left, acquire(2, 1), now); a.Outcome != core.Granted || a.Token <= last {
			t.Errorf("%s: %s, token %d; want above %d", name, a.Outcome, a.Token, last)
		}
	}
	rec.Restart("boot3")
	rec.Resume("boot4", now)
	if a := model.Apply(&rec, &older, acquire(2, 1), now); a.Outcome != core.Quarantined {
		t.Errorf("resuming a doubtful record: Acquire = %s, want quarantined", a.Outcome)
	}
}

func TestManuallyDeletedVoteKeepsTheCounter(t *testing.T) {
	n := newNode(t)
	n.granted(acquire(1, 1, floor(9)), 9)
	n.store.Drop(key)
	n.rejected(extend(1, 1), core.NotHeld, true)
	n.granted(acquire(2, 1), 10)
}

func TestHighWaterMarkAdvances(t *testing.T) {
	cases(t, map[string]func(*node){
		"once per period": func(n *node) {
			n.advance(core.StepPeriod - time.Microsecond)
			n.granted(acquire(1, 1), 1)
			n.advance(time.Microsecond)
			n.granted(acquire(1, 2), 2) // an existing counter continues
			if s := n.store.Record.Step; s != step+1 {
				n.Errorf("step %d, want %d", s, step+1)
			}
			fresh := acquire(1, 1)
			fresh.Key = "fresh"
			n.granted(fresh, 1<<core.StepBits+1)
			n.advance(7 * core.StepPeriod)
			fresh.Key = "fresher"
			n.granted(fresh, 8<<core.StepBits+1)
		},
		"half as often until the clock catches up": func(n *node) {
			n.granted(acquire(1, 1, floor(3<<core.StepBits)), 3<<core.StepBits) // three steps ahead
			for _, want := range []int64{3, 4, 4, 5, 5, 6, 7, 8} {
				n.advance(core.StepPeriod)
				n.do(release(1, 1))
				if s := n.store.Record.Step; s != step+want {
					n.Errorf("step %d, want %d", s-step, want)
				}
			}
		},
		"when the clock moves backward": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.advance(-time.Microsecond)
			n.granted(acquire(1, 1), 1)
			if s := n.store.Record.Step; s != step+1 {
				n.Errorf("step %d, want %d", s, step+1)
			}
		},
		"when a counter outgrows it": func(n *node) {
			n.granted(acquire(1, 1, floor(5<<core.StepBits)), 5<<core.StepBits)
			if s := n.store.Record.Step; s != step+5 {
				n.Errorf("step %d, want %d", s, step+5)
			}
			n.granted(extend(1, 1, floor(6<<core.StepBits+3)), 6<<core.StepBits+3)
			if s := n.store.Record.Step; s != step+6 {
				n.Errorf("step %d, want %d", s, step+6)
			}
		},
		"on a release": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.advance(core.StepPeriod)
			n.do(release(1, 1))
			if s := n.store.Record.Step; s != step+1 {
				n.Errorf("step %d, want %d", s, step+1)
			}
		},
	})
}

func serve(from, to core.Fingerprints, mods ...mod) core.Request {
	r := core.Request{Verb: core.Serve, MaxTTL: maxTTL, Serve: &core.ServeRequest{From: from, To: to}}
	for _, m := range mods {
		m(&r)
	}
	return r
}

func (n *node) sets() core.Fingerprints { return n.do(core.Request{Verb: core.ReadSets}).Sets }

func TestServeRequestChangesMembership(t *testing.T) {
	const next = 0xbeef
	old, both, after := core.FingerprintsOf(set), core.FingerprintsOf(next, set), core.FingerprintsOf(next)
	other := func(r *core.Request) { r.Set = next }
	cases(t, map[string]func(*node){
		"a store is unbound until its first request": func(n *node) {
			if got := n.sets(); !got.IsEmpty() {
				n.Errorf("a new store has fingerprints %v, want none", got)
			}
			n.granted(acquire(1, 1), 1)
			if got := n.sets(); got != old {
				n.Errorf("fingerprints = %v, want %v", got, old)
			}
		},
		"moves from the old set to the new one": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.released(serve(old, both))
			n.granted(extend(1, 1, other), 1)
			n.rejected(acquire(2, 1, other), core.Contended, true)
			n.released(serve(core.FingerprintsOf(set, next), after))
			n.rejected(extend(1, 1), core.Mismatch, false)
			if got := n.sets(); got != after {
				n.Errorf("fingerprints = %v, want %v", got, after)
			}
		},
		"rejects an unexpected current set": func(n *node) {
			n.granted(acquire(1, 1), 1)
			for _, from := range []core.Fingerprints{{}, after, both} {
				a := n.do(serve(from, core.FingerprintsOf(5)))
				if a.Outcome != core.Mismatch || a.Sets != old {
					n.Errorf("from %v = %s, %v; want a mismatch that names %v", from, a.Outcome, a.Sets, old)
				}
			}
			if got := n.sets(); got != old {
				n.Errorf("fingerprints = %v, want %v", got, old)
			}
		},
		"reading the fingerprints has no effect": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.store.Restart(n.store, "run2")
			before := n.store.Record
			n.do(core.Request{Verb: core.ReadSets, Set: 7, MaxTTL: time.Second})
			if n.store.Record != before {
				n.Errorf("the record changed to %+v from %+v", n.store.Record, before)
			}
		},
		"a missing record starts a quarantine": func(n *node) {
			n.store.Forget("run2")
			n.released(serve(core.Fingerprints{}, both))
			n.advance(maxTTL - time.Second)
			n.quarantined(acquire(1, 1, other))
			if r := n.reading(); r.Quarantine == "" || r.Over {
				n.Errorf("the record is %+v, want in quarantine", r)
			}
			n.advance(time.Second)
			if r := n.reading(); !r.Over {
				n.Errorf("the record is %+v, want a quarantine that ends MaxTTL after the update", r)
			}
		},
		"rejects an empty target": func(n *node) { n.invalid(serve(core.Fingerprints{}, core.Fingerprints{})) },
		"rejects a missing MaxTTL": func(n *node) {
			n.invalid(serve(core.Fingerprints{}, old, func(r *core.Request) { r.MaxTTL = 0 }))
		},
	})
}

func readStep() core.Request {
	return core.Request{Verb: core.ReadStep, MaxTTL: maxTTL, Set: set}
}

// reading returns the record as a client reads it.
func (n *node) reading() core.StepReading {
	n.Helper()
	a := n.do(readStep())
	if a.Outcome != core.Granted {
		n.Fatalf("read step = %s %q", a.Outcome, a.Reason)
	}
	return a.Step
}

func (n *node) quarantined(req core.Request) core.Response {
	n.Helper()
	a := n.do(req)
	if a.Outcome != core.Quarantined {
		n.Fatalf("%s = %s, want quarantined", show(req), a.Outcome)
	}
	return a
}

func TestRestartedStoreIsQuarantined(t *testing.T) {
	for name, restart := range map[string]func(*node){
		"empty":     func(n *node) { n.store.Forget("run2") },
		"with data": func(n *node) { n.store.Restart(n.store, "run2") },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.granted(acquire(1, 1), 1)
			restart(n)
			n.advance(5 * time.Second)
			if a := n.quarantined(acquire(2, 1, shared)); a.Left != maxTTL {
				n.Errorf("left %v, want %v from the first request after the restart", a.Left, maxTTL)
			}
			n.advance(maxTTL)
			if a := n.quarantined(acquire(2, 1)); a.Left != 0 {
				n.Errorf("left %v, want 0 after MaxTTL", a.Left)
			}
		})
	}
}

func TestQuarantinedStoreRejectsOnlyNewTokens(t *testing.T) {
	for name, run := range map[string]func(*node){
		"rejects a forced acquisition": func(n *node) { n.quarantined(acquire(2, 1, force)) },
		"rejects a retry of a granted attempt": func(n *node) {
			if a := n.quarantined(acquire(1, 1)); a.Clean {
				n.Error("the rejection is marked clean although the owner has a vote")
			}
		},
		"rejects a promotion": func(n *node) {
			n.granted(acquire(1, 2, convert, shared), 1)
			n.quarantined(acquire(1, 3, convert))
		},
		"allows a demotion": func(n *node) { n.granted(acquire(1, 2, convert, shared), 1) },
		"extend":            func(n *node) { n.granted(extend(1, 1, floor(4)), 4) },
		"repair":            func(n *node) { n.granted(acquire(1, 1, repair(4)), 4) },
		"release":           func(n *node) { n.released(release(1, 1)) },
		"TTL too long":      func(n *node) { n.invalid(extend(1, 1, withTTL(maxTTL+1))) },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.granted(acquire(1, 1), 1)
			n.store.Restart(n.store, "run2")
			run(n)
		})
	}
}

func TestLeavingQuarantine(t *testing.T) {
	const limit = step + 40
	after := func(end time.Duration, run func(*node, string)) func(*node) {
		return func(n *node) {
			n.granted(acquire(1, 1, floor(9)), 9)
			n.store.Restart(n.store, "run2")
			name := n.reading().Quarantine
			n.advance(end)
			run(n, name)
		}
	}
	cases(t, map[string]func(*node){
		"tokens resume above the high-water mark of a quorum": after(maxTTL, func(n *node, q string) {
			if !n.reading().Over {
				n.Fatal("the quarantine has not elapsed after MaxTTL")
			}
			n.released(raise(core.RaiseRequest{Quarantine: q, Step: limit}))
			if r := n.reading(); r != (core.StepReading{Step: limit + 1, Base: (limit + 1) << core.StepBits, Clock: n.now.Token()}) {
				n.Errorf("unexpected record %+v", r)
			}
			// The key's counter survived the restart, but is raised anyway.
			n.granted(acquire(2, 1), 41<<core.StepBits+1)
			fresh := acquire(3, 1)
			fresh.Key = "fresh"
			n.granted(fresh, 41<<core.StepBits+1)
		}),
		"readers also get raised tokens": after(maxTTL, func(n *node, q string) {
			n.released(raise(core.RaiseRequest{Quarantine: q, Step: limit}))
			n.granted(acquire(2, 1, shared), 41<<core.StepBits+1)
		}),
		"a reader that joins others gets a raised token": func(n *node) {
			n.granted(acquire(1, 1, shared), 0)
			n.released(raise(core.RaiseRequest{Step: limit}))
			n.granted(acquire(2, 1, shared), 41<<core.StepBits)
			n.granted(extend(1, 1), 0)
		},
		"tokens resume above the store's step and clock": after(3*core.StepPeriod, func(n *node, q string) {
			n.released(raise(core.RaiseRequest{Quarantine: q}))
			if r := n.reading(); r.Step != step+4 {
				n.Errorf("step %d, want %d", r.Step, step+4)
			}
		}),
		"a raise is rejected before the quarantine elapses": after(maxTTL-time.Microsecond, func(n *node, q string) {
			for _, alone := range []bool{false, true} {
				a := n.do(raise(core.RaiseRequest{Quarantine: q, Step: limit, Alone: alone}))
				if a.Outcome != core.Quarantined || a.Left != time.Microsecond {
					n.Errorf("alone %v: %s, left %v; want quarantined, 1µs", alone, a.Outcome, a.Left)
				}
			}
		}),
		"a raise for an earlier quarantine is rejected": after(maxTTL, func(n *node, q string) {
			n.store.Restart(n.store, "run3")
			n.reading()
			n.advance(maxTTL)
			n.quarantined(raise(core.RaiseRequest{Quarantine: q, Step: limit}))
			n.quarantined(acquire(2, 1))
		}),
		"a duplicate raise has no effect": after(maxTTL, func(n *node, q string) {
			n.released(raise(core.RaiseRequest{Quarantine: q, Step: limit}))
			before := n.reading()
			if a := n.do(raise(core.RaiseRequest{Quarantine: q, Step: limit + 9})); a.Outcome != core.NotHeld {
				n.Errorf("the second raise = %s, want not held", a.Outcome)
			}
			if r := n.reading(); r != before {
				n.Errorf("the second raise moved %+v to %+v", before, r)
			}
		}),
		"without a quorum, tokens resume from the exact time": after(maxTTL, func(n *node, _ string) {
			n.store.Forget("run3") // also the record, so that only the clock counts
			q := n.reading().Quarantine
			n.advance(maxTTL)
			n.released(raise(core.RaiseRequest{Quarantine: q, Alone: true}))
			r := n.reading()
			want := start + (2*maxTTL.Milliseconds())<<core.StepBits/core.StepPeriod.Milliseconds()
			if r.Base != want || r.Step != step {
				n.Errorf("unexpected record %+v, want base %d, step %d", r, want, step)
			}
		}),
		"without a quorum, tokens exceed those of responding stores": after(maxTTL, func(n *node, q string) {
			n.released(raise(core.RaiseRequest{Quarantine: q, Step: limit, Alone: true}))
			if r := n.reading(); r.Base != (limit+1)<<core.StepBits || r.Step != limit+1 {
				n.Errorf("unexpected record %+v", r)
			}
		}),
		"an operator can end the quarantine early": after(0, func(n *node, q string) {
			n.released(raise(core.RaiseRequest{Quarantine: q, Fresh: true}))
			n.released(release(1, 1))
			n.granted(acquire(2, 1), 10)
		}),
		"declaring data loss is idempotent": after(0, func(n *node, q string) {
			n.released(raise(core.RaiseRequest{Quarantine: q, Fresh: true}))
			n.advance(time.Second)
			n.released(raise(core.RaiseRequest{Forgotten: true}))
			n.quarantined(acquire(2, 1))
			first := n.reading().Quarantine
			if first == q {
				n.Error("two quarantines have the same identifier")
			}
			n.advance(time.Second)
			n.quarantined(raise(core.RaiseRequest{Forgotten: true})) // delivered twice
			if r := n.reading(); r.Quarantine != first {
				n.Errorf("a duplicate request started quarantine %q, replacing %q", r.Quarantine, first)
			}
		}),
		"a voting store can be raised": func(n *node) {
			n.granted(acquire(1, 1), 1)
			n.released(raise(core.RaiseRequest{Step: limit}))
			n.released(release(1, 1))
			n.granted(acquire(2, 1), 41<<core.StepBits+1)
		},
		"a raise that would exhaust the tokens is rejected": after(maxTTL, func(n *node, q string) {
			for _, s := range []int64{-1, core.TokenLimit>>core.StepBits - 1, 1 << 62} {
				n.invalid(raise(core.RaiseRequest{Quarantine: q, Step: s}))
			}
		}),
	})
}

// A store that loses all data three times within one step must not repeat tokens.
func TestTokensIncreaseAfterRapidRepeatedDataLoss(t *testing.T) {
	n := newNode(t)
	last := int64(0)
	for _, run := range []string{"run2", "run3", "run4"} {
		n.store.Forget(run)
		name := n.reading().Quarantine
		n.advance(maxTTL)
		n.released(raise(core.RaiseRequest{Quarantine: name, Alone: true}))
		a := n.do(acquire(1, 1))
		if a.Outcome != core.Granted || a.Token <= last {
			t.Fatalf("after %s: %s, token %d; want above %d", run, a.Outcome, a.Token, last)
		}
		last = a.Token
	}
}

func TestUnusedServerMaySkipQuarantine(t *testing.T) {
	unused := func(n *node) string {
		n.store.Forget("run2")
		n.store.Record.Standing = model.Unused
		r := n.reading()
		if !r.Unused || r.Over || r.Step != 0 {
			n.Fatalf("unexpected record %+v", r)
		}
		return r.Quarantine
	}
	leave := func(q string) core.Request { return raise(core.RaiseRequest{Quarantine: q, Alone: true, Unused: true}) }
	cases(t, map[string]func(*node){
		"leaves quarantine early with tokens above earlier ones": func(n *node) {
			n.advance(10 * time.Minute)
			q := unused(n)
			n.quarantined(acquire(1, 1))
			n.quarantined(raise(core.RaiseRequest{Quarantine: q, Alone: true}))
			n.released(leave(q))
			n.granted(acquire(1, 1), 2<<core.StepBits+1)
			if n.reading().Unused {
				n.Error("the store still reports Unused after granting a vote")
			}
		},
		"stays quarantined after a restart": func(n *node) {
			unused(n)
			n.advance(time.Second)
			n.store.Restart(n.store, "run3")
			if r := n.reading(); r.Unused {
				n.Errorf("unexpected record %+v", r)
			}
			n.quarantined(leave(n.reading().Quarantine))
		},
		"stays quarantined without proof": func(n *node) {
			n.store.Forget("run2")
			n.quarantined(leave(n.reading().Quarantine))
		},
	})
}
