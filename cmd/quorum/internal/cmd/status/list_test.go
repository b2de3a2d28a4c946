package status

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

func TestChangeMarkersAreNotCountedAsLocks(t *testing.T) {
	stores := []quorum.StoreStatus{{Name: "a", State: quorum.State{Holders: []quorum.Holder{{Owner: "o", Label: "moved (vm pid 1)"}}}}}
	list := &quorum.Listing{Complete: true, Names: []*quorum.Status{{Key: core.MarkerPrefix + "x", Verdict: quorum.VerdictHeld, Owner: "o", Stores: stores}}}
	var out strings.Builder
	if err := printList(&out, list); err != nil || !strings.Contains(out.String(), "membership change marker") {
		t.Errorf("list printed %q, %v", out.String(), err)
	}
	if held := view.CountHeld(list); held != 0 {
		t.Errorf("CountHeld = %d, want 0", held)
	}
}
