package consulstore_test

import (
	"fmt"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// TestDocumentedLimits compares the package's documentation with the store's
// limits. Comments name the tests that verify the other statements.
func TestDocumentedLimits(t *testing.T) {
	s, err := consulstore.New("a", client(t, "127.0.0.1:1"))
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
	acceptance.WantDocumented(t,
		fmt.Sprintf("TTLs of %.0f s to %.0f h", want.MinTTL.Seconds(), consulstore.SessionMax.Hours()),
		"free after twice its TTL", // TestLockOfKilledHolderExpires
		"Acquire takes two round trips, and one when it is rejected. Extend takes one, and two when it raises the token. Release takes one", // TestRoundTrips
		`key_prefix "quorum/"`, `key "quorum-server"`, `session_prefix ""`, `node "quorum-sessions"`, // TestConformanceWithOpenerOverTLS
	)
}
