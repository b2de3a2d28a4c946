package consulstore_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

func TestLockLifecycle(t *testing.T) {
	node := testserver.Consul(t)
	s := store(t, client(t, node.Addr))
	a, b := voteRequest("k", owner()), voteRequest("k", owner())
	_, err := s.Acquire(t.Context(), a)
	wantOutcome(t, err, quorum.OutcomeQuarantined)
	declareNew(t, s)

	first := mustAcquire(t, s, a)
	if first.Token <= 0 || first.Previous != quorum.PreviousUnknown || first.TTL != a.TTL || !strings.HasPrefix(first.Server, "consul/") {
		t.Errorf("unexpected first grant: %+v", first)
	}
	_, err = s.Acquire(t.Context(), b)
	refused := (*quorum.RefusedError)(nil)
	if !errors.Is(err, quorum.ErrHeld) || !errors.As(err, &refused) {
		t.Fatalf("Acquire by a second owner = %v, want ErrHeld", err)
	}
	if refused.Label != "tester" || refused.Left <= 0 || refused.Left > 2*a.TTL || !refused.Clean || refused.Counter != first.Token {
		t.Errorf("unexpected rejection: %+v", refused)
	}
	a.Floor = first.Token + 10
	if g := mustExtend(t, s, a); g.Token != first.Token+10 {
		t.Fatalf("Extend = %+v, want the token raised by 10", g)
	}
	state, err := s.Inspect(t.Context(), a)
	if err != nil || len(state.Holders) != 1 || state.Holders[0].Owner != a.Owner.Digest() || state.Holders[0].Label != "tester" {
		t.Fatalf("Inspect = %+v, %v; want one holder with the label tester", state, err)
	}
	mustRelease(t, s, a)
	wantOutcome(t, s.Release(t.Context(), a), quorum.OutcomeNotHeld)
	next := mustAcquire(t, s, b)
	if next.Token != first.Token+11 || next.Previous != quorum.PreviousReleased {
		t.Errorf("next grant: %+v, want token %d after a release", next, first.Token+11)
	}
	force := voteRequest("k", owner())
	force.Kind, force.Label = quorum.KindForce, "operator"
	taken := mustAcquire(t, s, force)
	if taken.Token != next.Token+1 || taken.Previous != quorum.PreviousUnknown {
		t.Errorf("unexpected forced grant: %+v", taken)
	}
	_, err = s.Extend(t.Context(), b)
	if !errors.As(err, &refused) || refused.Outcome != quorum.OutcomeNotHeld || !refused.Forced || refused.Label != "operator" {
		t.Errorf("Extend after a takeover = %v, want a rejection that names the new holder", err)
	}
	mustRelease(t, s, force)
	if n := s.OwnVotes(); n != 0 {
		t.Errorf("%d votes are still cached after all were released", n)
	}
}

// TestRoundTrips counts the requests of each method. The documentation counts concurrent requests
// as one round trip.
// The counts are exact, because the package documentation guarantees the round trips.
func TestRoundTrips(t *testing.T) {
	node := testserver.Consul(t)
	c, requests := countedClient(t, node.Addr)
	s := store(t, c)
	s.SetWall(func() time.Time { return time.Unix(1_764_000_060, 0) }) // advancing the high-water mark would cost extra requests
	declareNew(t, s)
	cost := func(what string, want int64, f func()) {
		t.Helper()
		before := requests.n.Load()
		f()
		if got := requests.n.Load() - before; got != want {
			t.Errorf("%s took %d requests, want %d", what, got, want)
		}
	}
	for _, again := range []string{"the first", "a later"} {
		a := voteRequest("k", owner())
		var g quorum.Grant
		// A session request and a concurrent read, then the transaction.
		cost(again+" Acquire", 3, func() { g = mustAcquire(t, s, a) })
		// A session renewal and a concurrent read.
		cost(again+" Extend", 2, func() { mustExtend(t, s, a) })
		a.Floor = g.Token + 1
		cost(again+" Extend that raises the token", 3, func() { mustExtend(t, s, a) })
		cost(again+" rejected Acquire", 2, func() {
			_, err := s.Acquire(t.Context(), voteRequest("k", owner()))
			wantOutcome(t, err, quorum.OutcomeContended)
		})
		cost(again+" Release", 1, func() { mustRelease(t, s, a) })
	}
	if n := s.Spares(); n != 2 {
		t.Errorf("%d spare sessions, want the 2 that were in use concurrently", n)
	}
}

func TestDuplicateClusterIsDetected(t *testing.T) {
	node := testserver.Consul(t)
	a, err := consulstore.New("a", client(t, node.Addr), consulstore.Prefix("one"))
	if err != nil {
		t.Fatal(err)
	}
	b, err := consulstore.New("b", client(t, node.Addr), consulstore.Prefix("two"))
	if err != nil {
		t.Fatal(err)
	}
	acceptance.SameServer(t, a, b)
}

// TestShortTTLsAreRejected checks that New rejects a TTL below Consul's minimum.
func TestShortTTLsAreRejected(t *testing.T) {
	s, err := consulstore.New("a", client(t, testserver.RefusingAddr(t)))
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Limits().MinTTL; got != 10*time.Second {
		t.Errorf("MinTTL = %v, want 10s", got)
	}
	for _, ttl := range []time.Duration{5 * time.Second, 7500 * time.Millisecond} {
		if _, err := quorum.New(s, quorum.TTL(ttl)); err == nil || !strings.Contains(err.Error(), "10s") {
			t.Errorf("New with a TTL of %v = %v, want an error that names 10s", ttl, err)
		}
	}
	if _, err := quorum.New(s, quorum.TTL(15*time.Second)); err != nil {
		t.Errorf("New with a TTL of 15s = %v", err)
	}
	r := voteRequest("k", owner())
	r.MaxTTL = consulstore.SessionMax + 1
	if _, err := s.Acquire(t.Context(), r); !errors.Is(err, quorum.ErrInvalidTTL) {
		t.Errorf("Acquire with a MaxTTL above 24h = %v, want ErrInvalidTTL", err)
	}
}

// TestMinTTLBelowServerMinimumIsExplained sets MinTTL below the server's session_ttl_min. The error
// must name the setting, and the request must have no effect.
func TestMinTTLBelowServerMinimumIsExplained(t *testing.T) {
	node := testserver.Consul(t, testserver.ConsulConfig("session_ttl_min", "10s"))
	_, err := store(t, client(t, node.Addr)).ReadStep(t.Context(), voteRequest("", quorum.Owner{}))
	if !errors.Is(err, quorum.ErrInvalidTTL) || !strings.Contains(err.Error(), "session_ttl_min") {
		t.Errorf("ReadStep = %v, want ErrInvalidTTL that mentions session_ttl_min", err)
	}
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	s, err := consulstore.New("a", client(t, node.Addr))
	if err != nil {
		t.Fatal(err)
	}
	l := acceptance.Locker(t, s, quorum.TTL(10*time.Second))
	acceptance.Initialize(t, l)
	lease, err := l.Acquire(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	if left := lease.Remaining(); left > 10*time.Second {
		t.Errorf("Remaining = %v, which exceeds the TTL", left)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestLockDelayDoesNotBlock destroys a session manually. The lock must be free immediately,
// despite Consul's default lock delay of 15 s.
func TestLockDelayDoesNotBlock(t *testing.T) {
	s, node := fresh(t)
	mustAcquire(t, s, voteRequest("k", owner()))
	c := client(t, node.Addr)
	for _, session := range sessionsOf(t, c, "k") {
		entry, _, err := c.Session().Info(session, nil)
		if err != nil || entry.LockDelay != consulstore.LockDelay || entry.Behavior != api.SessionBehaviorDelete ||
			len(entry.NodeChecks)+len(entry.ServiceChecks) != 0 {
			t.Errorf("unexpected session of the vote: %+v (error %v)", entry, err)
		}
		if _, err := c.Session().Destroy(session, nil); err != nil {
			t.Fatal(err)
		}
	}
	mustAcquire(t, s, voteRequest("k", owner())) // the first attempt must succeed
}

// sessionsOf returns the sessions of a lock's votes.
func sessionsOf(t *testing.T, c *api.Client, name string) (ids []string) {
	t.Helper()
	pairs, _, err := c.KV().List("quorum/"+consulstore.LockDir(name)+"vote/", nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range pairs {
		ids = append(ids, p.Session)
	}
	return ids
}

func TestProtocolConstants(t *testing.T) {
	if consulstore.StepMost != 1<<14 {
		t.Errorf("a clock advances the high-water mark by at most %d, want 2^14", consulstore.StepMost)
	}
}

func TestManualDeletionFreesLockAndKeepsCounter(t *testing.T) {
	s, node := fresh(t)
	a := voteRequest("k", owner())
	token := mustAcquire(t, s, a).Token
	if _, err := client(t, node.Addr).KV().DeleteTree("quorum/"+consulstore.LockDir("k")+"vote/", nil); err != nil {
		t.Fatal(err)
	}
	_, err := s.Extend(t.Context(), a)
	wantOutcome(t, err, quorum.OutcomeNotHeld)
	if g := mustAcquire(t, s, voteRequest("k", owner())); g.Token != token+1 {
		t.Errorf("token %d after %d", g.Token, token)
	}
}

// TestVoteMovesToALongerSession extends a vote for longer than its session lasts.
func TestVoteMovesToALongerSession(t *testing.T) {
	s, node := fresh(t)
	other := store(t, client(t, node.Addr))
	a := shortRequest("k", owner())
	token := mustAcquire(t, s, a).Token
	before := sessionsOf(t, client(t, node.Addr), "k")
	a.TTL, a.Floor = maxTTL, token
	for _, by := range []*consulstore.Store{s, other} { // the other client does not know the vote's session
		if g := mustExtend(t, by, a); g.Token != token || g.TTL != maxTTL {
			t.Errorf("extend to %v: %+v", maxTTL, g)
		}
	}
	after := sessionsOf(t, client(t, node.Addr), "k")
	if len(after) != 1 || after[0] == before[0] {
		t.Errorf("the vote's sessions changed from %v to %v, want one new session", before, after)
	}
	a.TTL = minTTL
	again := mustAcquire(t, s, a) // a duplicate of the same attempt with a shorter TTL
	if again.Token != token {
		t.Errorf("the same attempt got token %d, want %d", again.Token, token)
	}
	entry, _, err := client(t, node.Addr).Session().Info(sessionsOf(t, client(t, node.Addr), "k")[0], nil)
	if err != nil || entry.TTL != maxTTL.String() {
		t.Errorf("the vote's session lasts %v (%v), want %v: a vote is never shortened", entry.TTL, err, maxTTL)
	}
	mustRelease(t, other, a)
}

// consistencyChecker fails the test if a read allows a stale response.
type consistencyChecker struct {
	http.Transport
	t *testing.T
}

func (s *consistencyChecker) RoundTrip(r *http.Request) (*http.Response, error) {
	reads := strings.HasPrefix(r.URL.Path, "/v1/kv/") && r.Method == http.MethodGet
	if r.URL.Path == "/v1/txn" { // a transaction that writes goes through Raft and has no consistency mode
		var ops api.TxnOps
		body, err := r.GetBody()
		if err == nil {
			err = json.NewDecoder(body).Decode(&ops)
		}
		if err != nil {
			return nil, err
		}
		reads = !slices.ContainsFunc(ops, func(op *api.TxnOp) bool { return op.KV.Verb == api.KVSet || op.KV.Verb == api.KVCAS })
	}
	if _, ok := r.URL.Query()["consistent"]; reads && !ok {
		s.t.Errorf("%s %s does not request a consistent read", r.Method, r.URL.Path)
	}
	return s.Transport.RoundTrip(r)
}

func TestNoDecisionDependsOnAStaleRead(t *testing.T) {
	node := testserver.Consul(t)
	transport := &consistencyChecker{t: t}
	t.Cleanup(transport.CloseIdleConnections)
	c, err := api.NewClient(&api.Config{Address: node.Addr, HttpClient: &http.Client{Transport: transport}})
	if err != nil {
		t.Fatal(err)
	}
	s := store(t, c)
	declareNew(t, s)
	a := voteRequest("k", owner())
	mustAcquire(t, s, a)
	mustExtend(t, s, a)
	if _, err := s.Inspect(t.Context(), a); err != nil {
		t.Error(err)
	}
	mustRelease(t, s, a)
	if _, err := s.Clean(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestDocumentedLimits compares the package's documentation with the store's
// limits. Comments name the tests that verify the other statements.
func TestDocumentedLimits(t *testing.T) {
	s, err := consulstore.New("a", client(t, testserver.RefusingAddr(t)))
	if err != nil {
		t.Fatal(err)
	}
	want := quorum.Limits{
		MinTTL: consulstore.SessionMin, MaxKey: 512, Reach: quorum.ReachCluster, Shares: true, Watches: true, Queues: true, Forgets: true,
		Cost: 3,
	}
	if got := s.Limits(); got != want {
		t.Errorf("Limits = %+v, want %+v", got, want)
	}
	acceptance.WantDocumented(t, // TestRoundTrips
		"Acquire takes two round trips, and one when it is rejected. Extend takes one, and two when it raises the token. Release takes one")
	acceptance.WantInFile(t, "../../docs/stores/consul.md",
		fmt.Sprintf("a TTL of at least %.0f s", want.MinTTL.Seconds()), fmt.Sprintf("The maximum is %.0f h", consulstore.SessionMax.Hours()),
		"a crashed holder's lock lasts twice the TTL",                                                // TestLockOfKilledHolderExpires
		`key_prefix "quorum/"`, `key "quorum-server"`, `session_prefix ""`, `node "quorum-sessions"`, // TestConformanceWithOpenerOverTLS
	)
}
