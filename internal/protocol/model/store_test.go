package model_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// machine sends random requests to one store, and tracks the state needed to check invariants,
// such as each key's highest token.
type machine struct {
	store   *model.Store
	now     model.Time
	runs    int
	granted map[string]int64 // the highest token of each key
	writer  map[string]int64 // the highest exclusive token of each key
	record  model.Record
}

func newMachine() *machine {
	return &machine{
		store:   model.NewStore("a", "server", "run", epoch),
		now:     epoch,
		granted: map[string]int64{},
		writer:  map[string]int64{},
	}
}

var (
	keys   = rapid.SampledFrom([]string{"k", "l"})
	jumps  = rapid.SampledFrom([]time.Duration{time.Microsecond, time.Second, 10 * time.Second, maxTTL, core.StepPeriod, 11 * time.Minute, time.Hour})
	back   = rapid.SampledFrom([]time.Duration{time.Microsecond, time.Minute, 11 * time.Minute, time.Hour})
	ttls   = rapid.SampledFrom([]time.Duration{time.Microsecond, time.Second, 10 * time.Second, maxTTL})
	owners = rapid.Custom(func(t *rapid.T) core.Owner {
		return core.Owner{ID: core.ID{rapid.ByteRange(1, 3).Draw(t, "id")}, Attempt: rapid.Uint32Range(1, 3).Draw(t, "attempt")}
	})
)

func (m *machine) randomRequest(t *rapid.T, verb core.Verb) core.Request {
	r := core.Request{Verb: verb, Set: set, MaxTTL: maxTTL, Limit: time.Second, Label: "label"}
	r.Key, r.Owner, r.TTL = keys.Draw(t, "key"), owners.Draw(t, "owner"), ttls.Draw(t, "ttl")
	r.Mode = rapid.SampledFrom([]core.Mode{core.Exclusive, core.Shared}).Draw(t, "mode")
	// Most floors are near the tokens given so far, and some are at the limit.
	near := max(m.granted[r.Key], start) + rapid.Int64Range(-3, 3).Draw(t, "floor")
	r.Floor = rapid.SampledFrom([]int64{0, near, near, near, near + core.FloorReach/2, near + core.FloorReach}).Draw(t, "reach")
	if verb == core.Acquire {
		r.Wait = rapid.SampledFrom([]core.WaitKind{core.WaitNone, core.WaitTake, core.WaitQueue}).Draw(t, "wait")
		r.Ticket = rapid.Int64Range(0, 4).Draw(t, "ticket")
		r.Keep, r.Claim = min(ttls.Draw(t, "keep"), core.KeepMax), time.Microsecond
	}
	return r
}

// checkQueue checks that the queue is ordered, contains no owner twice and no holder, and has turns
// only at its front.
func (m *machine) checkQueue(t *rapid.T, key string) {
	n := m.store.Peek(key)
	live := n.Live(&m.store.Record, maxTTL, m.now)
	for i, e := range n.Queue {
		if find(live, e.Owner.ID) != nil {
			t.Fatalf("%s both holds a vote and is queued", e.Owner)
		}
		for _, o := range n.Queue[:i] {
			if o.Ticket > e.Ticket || o.Owner.ID == e.Owner.ID {
				t.Fatalf("the queue is out of order or has a duplicate: %+v", n.Queue)
			}
			if e.Turn != 0 && (o.Mode == core.Exclusive || e.Mode == core.Exclusive) && o.Turn >= m.now {
				t.Fatalf("a waiter has a turn while a conflicting one is ahead of it: %+v", n.Queue)
			}
		}
	}
}

// apply sends a request to the store and to a copy of it, and checks what must hold for
// every response.
func (m *machine) apply(t *rapid.T, req core.Request) {
	pre := m.store.Peek(req.Key)
	live := slices.Clone(pre.Live(&m.store.Record, maxTTL, m.now))
	votingState, clone := m.store.Record.Standing, m.store.Clone()
	a := m.store.Apply(req, m.now)
	if b := clone.Apply(req, m.now); a != b || !bytes.Equal(encode(m.store), encode(clone)) {
		t.Fatalf("the same request on the same state had different results: %+v and %+v", a, b)
	}
	post := m.store.Peek(req.Key)
	after := post.Live(&m.store.Record, maxTTL, m.now)
	own := find(live, req.Owner.ID)
	if req.Kind == core.New && req.Verb == core.Acquire && a.Outcome == core.Granted && (own == nil || own.Owner != req.Owner) {
		if req.Wait == core.WaitQueue {
			t.Fatalf("a WaitQueue request was granted token %d", a.Token)
		}
		for _, e := range pre.Queue {
			older := req.Wait == core.WaitNone || e.Ticket < req.Ticket && (e.Mode == core.Exclusive || req.Mode == core.Exclusive)
			if e.Owner.ID != req.Owner.ID && older && e.Turn > m.now {
				t.Fatalf("%s overtook waiter %+v", req.Owner, e)
			}
		}
	}
	switch {
	case a.Outcome == core.Undelivered:
		if !slices.Equal(live, after) {
			t.Fatalf("a request out of range (%s) changed %+v to %+v", a.Reason, live, after)
		}
	case a.Outcome != core.Granted:
		if now := find(after, req.Owner.ID); a.Clean && now != nil {
			t.Fatalf("the rejection is marked clean although the owner has vote %+v", now)
		}
	case req.Verb == core.Extend && (own == nil || own.Owner != req.Owner):
		t.Fatalf("extended %s, which has no vote among %+v", req.Owner, live)
	case req.Verb == core.Acquire:
		m.checkGrant(t, req, a, own, &pre)
		if votingState != model.Voting && req.Kind != core.Repair && (req.Kind != core.Convert || req.Mode != core.Shared) {
			t.Fatalf("a vote was granted although the store's standing was %d", votingState)
		}
	}
	if a.Outcome == core.Granted && req.Verb != core.Release {
		m.checkStoredVote(t, req, a, own, after)
	}
}

// checkGrant checks a granted Acquire against earlier tokens.
func (m *machine) checkGrant(t *rapid.T, req core.Request, a core.Response, own *model.Vote, pre *model.KeyState) {
	if own != nil && own.Owner.Attempt > req.Owner.Attempt {
		t.Fatalf("attempt %d replaced the later attempt %d", req.Owner.Attempt, own.Owner.Attempt)
	}
	for _, tombstone := range pre.Tombs {
		if tombstone.ID == req.Owner.ID && tombstone.Attempt >= req.Owner.Attempt && tombstone.Until > m.now {
			t.Fatalf("attempt %d was granted despite its tombstone", req.Owner.Attempt)
		}
	}
	demotion := req.Kind == core.Convert && req.Mode == core.Shared
	switch same := own != nil && own.Owner == req.Owner; {
	case req.Kind == core.Repair:
		if a.Token != req.Floor {
			t.Fatalf("a repair gave %d, want its token %d", a.Token, req.Floor)
		}
	case same:
		if a.Token != own.Token || a.Mode != own.Mode {
			t.Fatalf("the same attempt got %d, %s; had %d, %s", a.Token, a.Mode, own.Token, own.Mode)
		}
	case demotion:
		if want := max(own.Token, req.Floor); a.Token != want {
			t.Fatalf("a demotion gave %d, want %d", a.Token, want)
		}
	case a.Mode == core.Exclusive && a.Token <= m.granted[req.Key]:
		t.Fatalf("a writer got token %d, want more than the earlier %d", a.Token, m.granted[req.Key])
	case a.Mode == core.Shared && (a.Token < m.granted[req.Key] || a.Token <= m.writer[req.Key]):
		t.Fatalf("a reader got token %d, want at least %d and more than the last writer's %d", a.Token, m.granted[req.Key], m.writer[req.Key])
	}
}

// checkStoredVote records a grant, and checks that the vote lasts long enough.
func (m *machine) checkStoredVote(t *rapid.T, req core.Request, a core.Response, own *model.Vote, after []model.Vote) {
	now := find(after, req.Owner.ID)
	if now == nil || now.Owner != req.Owner || now.Token != a.Token || now.Until < m.now.Add(req.TTL) || a.TTL != now.Until.Sub(m.now) {
		t.Fatalf("response %+v does not match the stored vote %+v", a, now)
	}
	if own != nil && now.Until < own.Until && !req.Wait.Queued() { // a waiter gave its vote up first
		t.Fatalf("the vote was shortened to %d from %d", now.Until, own.Until)
	}
	if a.Token < 1 || a.Token >= core.TokenLimit {
		t.Fatalf("token %d is out of range", a.Token)
	}
	m.granted[req.Key] = max(m.granted[req.Key], a.Token)
	if a.Mode == core.Exclusive {
		m.writer[req.Key] = max(m.writer[req.Key], a.Token)
	}
}

// check checks the state between requests.
func (m *machine) check(t *rapid.T) {
	rec := m.store.Record
	if rec.Step < m.record.Step || rec.Base < m.record.Base {
		t.Fatalf("the record regressed from %+v to %+v", m.record, rec)
	}
	m.record = rec
	for _, key := range []string{"k", "l"} {
		n := m.store.Peek(key)
		fresh := rec.Step << core.StepBits
		switch {
		case n.Known && n.Counter < m.granted[key], !n.Known && fresh <= m.granted[key]:
			t.Fatalf("%q continues from counter %d (known: %v) or step start %d, but token %d was already granted", key, n.Counter, n.Known, fresh, m.granted[key])
		case n.Known && n.Counter >= fresh+1<<core.StepBits:
			t.Fatalf("the counter %d outgrew step %d", n.Counter, rec.Step)
		}
		m.checkQueue(t, key)
		live := n.Live(&rec, maxTTL, m.now)
		for _, v := range live {
			if v.Mode == core.Exclusive && len(live) > 1 {
				t.Fatalf("a writer holds the key together with other owners: %+v", live)
			}
		}
	}
}

func TestStoreMaintainsInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := newMachine()
		t.Repeat(map[string]func(*rapid.T){
			"": m.check,
			"acquire": func(t *rapid.T) {
				r := m.randomRequest(t, core.Acquire)
				r.Kind = rapid.SampledFrom([]core.Kind{core.New, core.New, core.New, core.Repair, core.Convert, core.Force}).Draw(t, "kind")
				m.apply(t, r)
			},
			"extend": func(t *rapid.T) { m.apply(t, m.randomRequest(t, core.Extend)) },
			"release": func(t *rapid.T) {
				r := m.randomRequest(t, core.Release)
				r.Entomb = rapid.Bool().Draw(t, "entomb")
				m.apply(t, r)
			},
			"time passes": func(t *rapid.T) { m.now = m.now.Add(jumps.Draw(t, "by")) },
			"clock moves backward": func(t *rapid.T) {
				m.now = m.now.Add(-back.Draw(t, "by"))
			},
			"sweep": func(*rapid.T) { m.store.Sweep(m.now) },
			"restart": func(t *rapid.T) {
				m.runs++
				m.store.Restart(m.store, "run"+strings.Repeat("'", m.runs))
			},
			"leave quarantine": func(t *rapid.T) {
				q := m.store.Apply(readStep(), m.now).Step.Quarantine
				o := core.RaiseRequest{Quarantine: q, Step: step, Alone: rapid.Bool().Draw(t, "alone"), Fresh: rapid.Bool().Draw(t, "fresh")}
				m.store.Apply(raise(o), m.now)
			},
		})
	})
}

func find(votes []model.Vote, id core.ID) *model.Vote {
	for i := range votes {
		if votes[i].Owner.ID == id {
			return &votes[i]
		}
	}
	return nil
}

func encode(s *model.Store) []byte { return must(s.AppendBinary(nil)) }

func must(b []byte, err error) []byte {
	if err != nil {
		panic(err)
	}
	return b
}

// Five readers and three writers use one store, change modes and let votes expire. A writer must
// never hold the key together with another owner.
func TestRandomReadersAndWriters(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	s, now := model.NewStore("a", "server", "run", epoch), model.Time(epoch)
	var attempts [8]uint32
	together, alone := 0, 0
	for step := range 100_000 {
		owner := rng.IntN(8)
		r := core.Request{Key: "k", Set: set, TTL: 10 * time.Second, MaxTTL: maxTTL, Limit: time.Second}
		if owner < 5 {
			r.Mode = core.Shared
		}
		switch rng.IntN(6) {
		case 0:
			r.Verb = core.Release
		case 1:
			r.Verb = core.Extend
		case 2:
			r.Kind, r.Mode = core.Convert, core.Mode(rng.IntN(2))
			attempts[owner]++
		case 3:
			now = now.Add(time.Duration(rng.IntN(5)) * time.Second)
			attempts[owner]++
		}
		r.Owner = core.Owner{ID: core.ID{byte(owner + 1)}, Attempt: max(attempts[owner], 1)}
		s.Apply(r, now)
		name := s.Peek("k")
		writers := 0
		votes := name.Live(&s.Record, maxTTL, now)
		for _, v := range votes {
			if v.Mode == core.Exclusive {
				writers++
			}
		}
		switch {
		case writers > 0 && len(votes) > 1:
			t.Fatalf("step %d: %d writers among %d votes", step, writers, len(votes))
		case writers > 0:
			alone++
		case len(votes) > 1:
			together++
		}
	}
	t.Logf("of %d steps, %d ended with a writer and %d with several readers", 100_000, alone, together)
	if alone < 1000 || together < 1000 {
		t.Error("too few steps ended with a writer or with several readers")
	}
}
