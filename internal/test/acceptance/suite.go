//go:build unix

package acceptance

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/storetest"
)

// Suite holds the tests that every set must pass.
type Suite struct {
	// New creates the members of a set on empty servers.
	New func(t *testing.T) []Member
	// TTL is a short TTL that all members accept. Quarantines last twice as long.
	TTL time.Duration
}

// Run runs each test of the suite on a separate set.
func (s Suite) Run(t *testing.T) {
	for _, part := range []struct {
		name string
		run  func(t *testing.T, s *Set)
	}{
		{"tokens increase across overlapping quorums", testTokensIncrease},
		{"new keys need no confirmation round", testNewKeysNeedNoConfirmation},
		{"any member may be unavailable", testAnyMemberUnavailable},
		{"a lost vote is repaired after other owners used the key", testRepairAfterOtherOwners},
		{"health checks leave an unused set alone", testInspectBindsNothing},
		{"concurrent write probes succeed and leave no lock", testConcurrentProbes},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(t, Combine(t, s.New(t))) })
	}
	t.Run("data loss admits no second holder", func(t *testing.T) { s.testNoSecondHolder(t) })
	t.Run("tokens increase when members lose data in turn", func(t *testing.T) { s.testRollingDataLoss(t) })
	t.Run("the set recovers from total data loss", func(t *testing.T) { s.testTotalDataLoss(t) })
}

func (s Suite) short() []quorum.Option {
	return []quorum.Option{quorum.TTL(s.TTL), quorum.MaxTTL(2 * s.TTL), quorum.NoRenew(), quorum.CallLimit(s.TTL / 2)}
}

// testTokensIncrease tests that fencing tokens increase across random quorums, even if one member's
// counter is far ahead.
func testTokensIncrease(t *testing.T, s *Set) {
	l, n := s.InitLocker(longTimeouts...), len(s.Members)
	minority := (n - 1) / 2
	s.Disconnect(others(n, 0)...)
	for range 20 {
		if lease, err := l.TryAcquire(t.Context(), "job", quorum.AskOrder(quorum.AllAtOnce)); err == nil {
			t.Fatalf("acquired the lock with one member of %d: %v", n, lease.Votes())
		}
	}
	seed := Seed(t)
	random := rand.New(rand.NewPCG(seed, 1))
	last := int64(0)
	for round := range 40 {
		unreachable := random.Perm(n)[:minority]
		s.Disconnect(unreachable...)
		token := Cycle(t, l, "job")
		if token <= last {
			t.Fatalf("round %d without members %v: token %d after %d (QUORUM_SEED=%d)", round, unreachable, token, last, seed)
		}
		last = token
	}
}

func others(n, except int) []int {
	var all []int
	for i := range n {
		if i != except {
			all = append(all, i)
		}
	}
	return all
}

// testNewKeysNeedNoConfirmation tests that stores of all kinds start the counter of a new key at the
// same number, so that no vote has to be confirmed with a higher token.
func testNewKeysNeedNoConfirmation(t *testing.T, s *Set) {
	l := s.InitLocker(longTimeouts...)
	Cycle(t, l, "first")
	const names = 30
	last := Cycle(t, l, "name-0")
	for i := range names {
		Cycle(t, l, "name-"+strconv.Itoa(i+1))
	}
	confirms := 0
	for _, sp := range s.Faults {
		confirms += len(sp.Log(storetest.Verbs(storetest.VerbExtend)))
	}
	// The high-water mark advances every five minutes, possibly between two members' responses.
	if confirms > len(s.Members) {
		t.Errorf("%d confirmations for %d new keys, whose counters should start at the same value", confirms, names)
	}
	if token := Cycle(t, l, "name-0"); token <= last {
		t.Errorf("token %d after %d", token, last)
	}
}

// testAnyMemberUnavailable cuts each member off in turn while a lock is held and renewed.
func testAnyMemberUnavailable(t *testing.T, s *Set) {
	l := s.InitLocker(longTimeouts...)
	lease := Acquire(t, l, "job")
	for i := range s.Members {
		s.Disconnect()
		Poll(t, time.Minute, "a vote from every member", func() bool {
			// A store may have the vote before the holder has received the response.
			return lease.Extend(t.Context(), time.Minute) == nil && s.Holders(l, "job") == len(s.Members) &&
				!slices.ContainsFunc(lease.Votes(), func(v quorum.Vote) bool { return v.Outcome != quorum.OutcomeGranted })
		})
		s.Disconnect(i)
		if err := lease.Extend(t.Context(), time.Minute); err != nil {
			t.Errorf("extend without %s: %v", s.Members[i].Store.Name(), err)
		}
		Held(t, l, "job", "without "+s.Members[i].Store.Name())
	}
	s.Disconnect()
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
	Poll(t, time.Minute, "all votes to be released", func() bool { return s.Holders(l, "job") == 0 })
}

// testNoSecondHolder acquires a lock with a minimal quorum. One member of it then loses its vote, and the
// unreachable members return. Together they could form a second quorum, so the member that lost
// data must not vote.
func (s Suite) testNoSecondHolder(t *testing.T) {
	for i, m := range Combine(t, s.New(t)).Members {
		if m.Forget == nil {
			continue
		}
		t.Run(m.Store.Name(), func(t *testing.T) {
			set := Combine(t, s.New(t))
			n := len(set.Members)
			l := set.InitLocker(longTimeouts...)
			unreachable := others(n, i)[:(n-1)/2]
			set.Disconnect(unreachable...)
			holder := Acquire(t, l, "job", quorum.NoRenew()) // a renewal would add a vote to the members that return
			Poll(t, time.Minute, "the requests to unreachable members to fail", func() bool {
				return !slices.ContainsFunc(unreachable, func(j int) bool { return holder.Votes()[j].Outcome != quorum.OutcomeUndelivered })
			})
			set.Members[i].Forget()
			rest := others(n, i)
			rest = rest[len(unreachable):]
			set.Disconnect(rest...) // the contender reaches no member that still has the vote
			contender, err := set.Locker(longTimeouts...).TryAcquire(t.Context(), "job")
			if contender != nil || !errors.Is(err, quorum.ErrNoQuorum) {
				t.Errorf("TryAcquire while token %v is held = %v, %v; want ErrNoQuorum", holder.Token(), contender, err)
			}
			if holder.Err() != nil {
				t.Errorf("the holder lost its lease: %v", holder.Err())
			}
			set.Disconnect()
		})
	}
}

// testRollingDataLoss tests that a wiped member leaves its quarantine with a counter above those of the
// other members, regardless of their kind.
func (s Suite) testRollingDataLoss(t *testing.T) {
	set := Combine(t, s.New(t))
	l := set.InitLocker(s.short()...)
	last := int64(0)
	for i, m := range set.Members {
		token := Cycle(t, l, "job")
		if token <= last {
			t.Fatalf("round %d: token %d after %d", i, token, last)
		}
		last = token
		if m.Forget == nil {
			continue
		}
		m.Forget()
		token = Cycle(t, l, "job")
		if token <= last {
			t.Fatalf("after %s lost its data: token %d after %d", m.Store.Name(), token, last)
		}
		last = token
		Poll(t, time.Minute, m.Store.Name()+" to leave its quarantine", func() bool { return set.allVoting(l) })
	}
	if token := Cycle(t, l, "job"); token <= last {
		t.Errorf("token %d after %d", token, last)
	}
}

// testTotalDataLoss tests that a set grants locks again, with higher tokens, after all members lost their data.
func (s Suite) testTotalDataLoss(t *testing.T) {
	set := Combine(t, s.New(t))
	l := set.InitLocker(s.short()...)
	before := Cycle(t, l, "job")
	wiped, start := 0, time.Now()
	for _, m := range set.Members {
		if m.Forget != nil {
			m.Forget()
			wiped++
		}
	}
	_, err := l.TryAcquire(t.Context(), "job")
	quarantined := time.Since(start) < 2*s.TTL // a slow machine may take longer than the quarantine
	if quarantined && wiped > len(set.Members)/2 && !errors.Is(err, quorum.ErrNoQuorum) {
		t.Errorf("TryAcquire after %d of %d members lost their data = %v, want ErrNoQuorum", wiped, len(set.Members), err)
	}
	lease := Acquire(t, l, "job")
	if lease.Token() <= before {
		t.Errorf("token %d after %d", lease.Token(), before)
	}
	Await(t, "EventRefilled", func() bool { return len(set.Events(quorum.EventRefilled)) > 0 })
	_ = lease.Release(t.Context())
}

// Seed returns the value of QUORUM_SEED, or 1.
func Seed(*testing.T) uint64 { return soak.Seed(1) }

// testRepairAfterOtherOwners tests how a lease regains a lost vote after other owners have used the key.
// Each store must reject the old token and return its counter, accept a token above the counter,
// and extend that vote with a higher one.
func testRepairAfterOtherOwners(t *testing.T, s *Set) {
	Cycle(t, s.InitLocker(longTimeouts...), "job")
	var template quorum.Request
	for _, sp := range s.Faults {
		for _, c := range sp.Log(storetest.Verbs(storetest.VerbAcquire)) {
			template = c.Request
		}
	}
	for i, m := range s.Members {
		ctx := t.Context()
		r := template
		r.Key = "passed " + strconv.Itoa(i)
		r.Kind, r.Wait = quorum.KindNew, quorum.WaitNone
		r.Floor = 0
		contender := r
		r.Owner.ID[0], contender.Owner.ID[0] = 1, 2
		var tokens []int64
		for _, one := range []quorum.Request{r, contender} {
			g, err := m.Store.Acquire(ctx, one)
			if err == nil {
				err = m.Store.Release(ctx, one)
			}
			if err != nil {
				t.Fatalf("%s: %v", m.Store.Name(), err)
			}
			tokens = append(tokens, g.Token)
		}
		r.Kind, r.Floor = quorum.KindRepair, tokens[0]
		rejection := (*quorum.RefusedError)(nil)
		if _, err := m.Store.Acquire(ctx, r); !errors.As(err, &rejection) || rejection.Counter < tokens[1] {
			t.Errorf("%s: repair with token %d = %v, want a rejection with counter %d", m.Store.Name(), r.Floor, err, tokens[1])
			continue
		}
		r.Floor = rejection.Counter + 1000
		if g, err := m.Store.Acquire(ctx, r); err != nil || g.Token != r.Floor {
			t.Errorf("%s: repair with token %d = token %d, %v", m.Store.Name(), r.Floor, g.Token, err)
		}
		r.Kind, r.Floor = quorum.KindNew, r.Floor+1000
		if g, err := m.Store.Extend(ctx, r); err != nil || g.Token != r.Floor {
			t.Errorf("%s: Extend with floor %d = token %d, %v", m.Store.Name(), r.Floor, g.Token, err)
		}
		if err := m.Store.Release(ctx, r); err != nil {
			t.Errorf("%s: %v", m.Store.Name(), err)
		}
	}
}
