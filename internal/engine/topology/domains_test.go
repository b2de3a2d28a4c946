package topology

import (
	"strings"
	"testing"
)

func TestQuorumInOneFailureDomainRequiresOptIn(t *testing.T) {
	members := stores("a b c")
	members[0].Domain, members[1].Domain = "rack", "rack"
	if err := majority(t, members...).CheckDomains([]string{"other"}); err == nil {
		t.Error("two of three stores in one domain were accepted")
	}
	s := majority(t, members...)
	if err := s.CheckDomains([]string{"rack"}); err != nil {
		t.Fatal(err)
	}
	if risks := majority(t, asMember(s)).Risks(); len(risks) != 1 || !strings.Contains(risks[0], `"rack"`) {
		t.Errorf("Risks() = %q, want that of the nested set", risks)
	}
}
