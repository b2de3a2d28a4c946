package consulstore_test

import (
	"net/http"
	"slices"
	"testing"

	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// anonymousListings returns a store whose listings arrive without an ACL token, as through an agent that
// lacks its default token. Consul does not report that it has omitted keys from such a listing.
func anonymousListings(t *testing.T, node *testserver.ConsulNode, token string) *consulstore.Store {
	return intercepted(t, node, func(r *http.Request) (*http.Response, error) {
		if query := r.URL.Query(); !query.Has("keys") && !query.Has("recurse") {
			r.Header.Set("X-Consul-Token", token)
		}
		return nil, nil
	})
}

func TestAnonymousListingIsNotTakenForEmpty(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t, testserver.ConsulTokens(management))
	s := anonymousListings(t, node, restrictedToken(t, node, "quorum", "nothing"))
	declareNew(t, s)
	r := longRequest("k")
	token := mustAcquire(t, s, r).Token
	if _, _, err := s.SwapValue(t.Context(), r, "", "x"); err != nil {
		t.Fatal(err)
	}
	if highest, err := s.HighestCounter(t.Context(), r); err == nil && highest < token {
		t.Errorf("HighestCounter = %d after the token %d", highest, token)
	}
	if page, err := s.ListValues(t.Context(), r, ""); err == nil && !slices.Contains(page.Names, "k") {
		t.Errorf("ListValues = %q, want the key k", page.Names)
	}
	if page, err := s.List(t.Context(), r, ""); err == nil && !slices.Contains(page.Names, "k") {
		t.Errorf("List = %q, want the key k", page.Names)
	}
}
