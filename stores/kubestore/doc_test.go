package kubestore_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// documentedRole is the Role in the package's documentation.
func documentedRole(t testing.TB) string {
	t.Helper()
	source, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	const first = "//\tapiVersion: rbac"
	_, rest, ok := strings.Cut(string(source), first)
	if !ok {
		t.Fatal("doc.go has no Role")
	}
	var role strings.Builder
	for line := range strings.Lines(first + rest) {
		text, indented := strings.CutPrefix(line, "//\t")
		if !indented {
			break
		}
		role.WriteString(text)
	}
	return role.String()
}

// TestDocumentedLimits compares the package's documentation with the store's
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
	acceptance.WantDocumented(t,
		fmt.Sprintf("TTLs are exact, from %.0f s", want.MinTTL.Seconds()),
		"after its TTL for a client that has watched it all the time, and after up to twice that for one that came later",                                // TestVoteExpiresByObserverClock
		"Acquire takes three round trips, and one when it is rejected. Extend takes two, and Release one. The first Acquire of a new key takes two more", // TestRoundTrips
		"verbs: [get, list, watch, create, update, delete]",                                                                                              // TestConformanceKubernetes
	)
}
