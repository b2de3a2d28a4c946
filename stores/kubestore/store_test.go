package kubestore_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	coordination "k8s.io/api/coordination/v1"
	"k8s.io/client-go/rest"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// leaseOf reads the Lease of a lock, as kubectl would.
func leaseOf(t *testing.T, c rest.Interface, name string) *coordination.Lease {
	t.Helper()
	l := &coordination.Lease{}
	name = kubestore.LeaseName("quorum", name)
	if err := c.Get().Namespace(namespace).Resource("leases").Name(name).Do(t.Context()).Into(l); err != nil {
		t.Fatal(err)
	}
	return l
}

func put(t *testing.T, c rest.Interface, l *coordination.Lease) {
	t.Helper()
	if err := c.Put().Namespace(namespace).Resource("leases").Name(l.Name).Body(l).Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
}

// TestLeaseSpecShowsHolder checks that the spec of a Lease shows the holder but no secret, and that a
// lock can be freed manually without losing its counter.
func TestLeaseSpecShowsHolder(t *testing.T) {
	node := testserver.Leases(t)
	c := client(t, node, nil)
	s := store(t, c)
	declareNew(t, s)
	name := "Größe/k.1 {x}"
	a := voteRequest(name, owner())
	token := mustAcquire(t, s, a).Token
	l := leaseOf(t, c, name)
	if l.Spec.HolderIdentity == nil || *l.Spec.HolderIdentity != "tester" || *l.Spec.LeaseDurationSeconds != 8 || l.Spec.AcquireTime == nil {
		t.Errorf("unexpected spec of a held Lease: %+v", l.Spec)
	}
	if l.Annotations["quorumlock.github.io/name"] != name {
		t.Errorf("the Lease's name annotation is %q", l.Annotations["quorumlock.github.io/name"])
	}
	state, err := s.Inspect(t.Context(), a)
	if err != nil || len(state.Holders) != 1 || state.Holders[0].Owner != a.Owner.Digest() || state.Holders[0].Label != "tester" {
		t.Fatalf("Inspect = %+v, %v; want one holder with the label tester", state, err)
	}
	if text, _ := json.Marshal(state); strings.Contains(string(text), a.Owner.Hex()) {
		t.Error("Inspect reveals the owner ID")
	}

	delete(l.Annotations, "quorumlock.github.io/votes")
	put(t, c, l)
	_, err = s.Extend(t.Context(), a)
	wantOutcome(t, err, quorum.OutcomeNotHeld)
	b := voteRequest(name, owner())
	if g := mustAcquire(t, s, b); g.Token != token+1 {
		t.Errorf("token %d after the vote with token %d was removed manually", g.Token, token)
	}
	mustRelease(t, s, b)
	if l = leaseOf(t, c, name); l.Spec.HolderIdentity != nil {
		t.Errorf("the spec of a free Lease names a holder: %+v", l.Spec)
	}

	l.Annotations["quorumlock.github.io/name"] = "another"
	put(t, c, l)
	_, err = s.Acquire(t.Context(), b)
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	if !strings.Contains(err.Error(), "different lock") {
		t.Errorf("Acquire = %v, want an error about a Lease of a different lock", err)
	}
}

// TestRoundTrips counts the requests of each method. A read is two concurrent requests, which the
// documentation counts as one round trip.
// The counts are exact, because the package documentation guarantees the round trips.
func TestRoundTrips(t *testing.T) {
	node := testserver.Leases(t)
	requests := &counter{}
	s := store(t, client(t, node, func(rt http.RoundTripper) http.RoundTripper { requests.RoundTripper = rt; return requests }))
	s.SetWall(func() time.Time { return time.Unix(1_764_000_060, 0) }) // advancing the high-water mark would cost a request
	declareNew(t, s)
	_ = s.Close() // disables background cleanup
	cost := func(what string, want int64, f func()) {
		t.Helper()
		before := requests.n.Load()
		f()
		if got := requests.n.Load() - before; got != want {
			t.Errorf("%s took %d requests, want %d", what, got, want)
		}
	}
	for fresh := range 2 {
		a := voteRequest("k", owner())
		var g quorum.Grant
		first := int64(2 * (1 - fresh)) // creating the Lease and rereading the record
		// The Lease and the record are read, the Lease is written, the record is read.
		cost("Acquire", 4+first, func() { g = mustAcquire(t, s, a) })
		a.Floor = g.Token
		cost("Extend", 2, func() { mustExtend(t, s, a) })
		a.Floor = g.Token + 1
		cost("Extend that raises the token", 2, func() { mustExtend(t, s, a) })
		cost("rejected Acquire", 2, func() { contended(t, s, voteRequest("k", owner())) })
		cost("Release", 1, func() { mustRelease(t, s, a) })
	}
}

func TestDuplicateNamespaceIsDetected(t *testing.T) {
	node := testserver.Leases(t)
	var members []quorum.Store
	for _, name := range []string{"a", "b"} {
		members = append(members, open(t, node.Kubeconfig(node.Admin), "name", name, "prefix", name))
	}
	acceptance.SameServer(t, members...)
}

func TestProtocolConstants(t *testing.T) {
	if kubestore.StepMost != 1<<14 {
		t.Errorf("a clock advances the high-water mark by at most %d, want 2^14", kubestore.StepMost)
	}
}

// manual returns the store's page.
func manual(t testing.TB) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/stores/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// documentedRole is the Role in the manual.
func documentedRole(t testing.TB) string {
	t.Helper()
	_, rest, _ := strings.Cut(manual(t), "```yaml\n")
	role, _, _ := strings.Cut(rest, "```")
	if !strings.Contains(role, "kind: Role\n") {
		t.Fatal("docs/stores/kubernetes.md has no Role")
	}
	return role
}

// TestDocumentedLimits compares the documentation with the store's
// limits. Comments name the tests that verify the other statements.
func TestDocumentedLimits(t *testing.T) {
	s, err := kubestore.New("a", &rest.RESTClient{}, "locks")
	if err != nil {
		t.Fatal(err)
	}
	want := quorum.Limits{
		MinTTL: kubestore.MinTTL, MaxKey: 512, Reach: quorum.ReachCluster, Shares: true, Watches: true, Forgets: true,
		Observe: kubestore.MinTTL, Cost: 4,
	}
	if got := s.Limits(); got != want {
		t.Errorf("Limits = %+v, want %+v", got, want)
	}
	acceptance.WantDocumented(t, // TestRoundTrips
		"Acquire takes three round trips, and one when it is rejected. Extend takes two, and Release one. The first Acquire of a new key takes two more")
	page := strings.Join(strings.Fields(manual(t)), " ")
	for _, text := range []string{
		fmt.Sprintf("The minimum TTL is %.0f s", want.MinTTL.Seconds()),
		"unchanged for a full TTL considers the lock expired, which takes up to twice the TTL", // TestVoteExpiresByObserverClock
		"verbs: [get, list, watch, create, update, delete]",                                    // TestConformanceKubernetes
	} {
		if !strings.Contains(page, text) {
			t.Errorf("docs/stores/kubernetes.md does not contain %q", text)
		}
	}
}
