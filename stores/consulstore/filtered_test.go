package consulstore_test

import (
	"errors"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// Consul omits the keys that a token may not read instead of rejecting the read, so a rotation to such a
// token must not be mistaken for data loss.
func TestTokenWithoutKeyPermissionIsNotDataLoss(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t, testserver.ConsulTokens(management))
	good, bad := restrictedToken(t, node, "quorum", "nothing"), restrictedToken(t, node, "quorum", "keys")
	var token atomic.Pointer[string]
	token.Store(&good)
	s := intercepted(t, node, func(r *http.Request) (*http.Response, error) {
		r.Header.Set("X-Consul-Token", *token.Load())
		return nil, nil
	})
	declareNew(t, s)
	r := longRequest("k")
	mustAcquire(t, s, r)

	token.Store(&bad)
	if state, err := s.Inspect(t.Context(), r); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("Inspect = %d holders, %v; want a permission error", len(state.Holders), err)
	}
	token.Store(&good)
	mustExtend(t, s, r)
	_, err := store(t, tokenClient(t, node, good)).Acquire(t.Context(), longRequest("other"))
	wantOutcome(t, err, quorum.OutcomeGranted)
}

// rotating returns a new store, and a function that makes the next n requests whose path contains match
// use a token without the key rule.
func rotating(t *testing.T) (s *consulstore.Store, filterNext func(n int64, match string)) {
	node := testserver.Consul(t, testserver.ConsulTokens(management))
	good, bad := restrictedToken(t, node, "quorum", "nothing"), restrictedToken(t, node, "quorum", "keys")
	var path atomic.Pointer[string]
	var left atomic.Int64
	s = intercepted(t, node, func(r *http.Request) (*http.Response, error) {
		r.Header.Set("X-Consul-Token", good)
		if match := path.Load(); match != nil && strings.Contains(r.URL.Path, *match) && left.Add(-1) >= 0 {
			r.Header.Set("X-Consul-Token", bad)
		}
		return nil, nil
	})
	return s, func(n int64, match string) {
		path.Store(&match)
		left.Store(n)
	}
}

func TestFilteredResponsesAreNotTakenForMissingKeys(t *testing.T) {
	t.Parallel()
	s, filterNext := rotating(t)
	declareNew(t, s)
	r := longRequest("k")
	r.Limit = time.Minute
	token := mustAcquire(t, s, r).Token
	if _, _, err := s.SwapValue(t.Context(), r, "", "x"); err != nil {
		t.Fatal(err)
	}
	// A recovering store takes its tokens and values from these listings, so they must be complete or fail.
	t.Run("listings", func(t *testing.T) {
		filterNext(1, "/kv/quorum/:name")
		if highest, err := s.HighestCounter(t.Context(), r); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("HighestCounter = %d, %v after the token %d; want a permission error", highest, err, token)
		}
		filterNext(2, "/kv/quorum/:value") // the store may list them too, to delete expired ones
		if page, err := s.ListValues(t.Context(), r, ""); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("ListValues = %q, %v; want a permission error", page.Names, err)
		}
		filterNext(1, "/kv/quorum/:name")
		if page, err := s.List(t.Context(), r, ""); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("List = %q, %v; want a permission error", page.Names, err)
		}
	})
	t.Run("a read is repeated if the permission returns", func(t *testing.T) {
		filterNext(1, "/txn")
		if state, err := s.Inspect(t.Context(), r); err != nil || len(state.Holders) != 1 {
			t.Errorf("Inspect = %d holders, %v; want 1 holder", len(state.Holders), err)
		}
	})
	t.Run("a read that stays filtered fails", func(t *testing.T) {
		filterNext(10, "/txn") // a read without a limit would outlast these and succeed
		if _, err := s.Inspect(t.Context(), r); err == nil {
			t.Error("Inspect succeeded, want an error")
		}
	})
	filterNext(0, "")
	mustAcquire(t, s, longRequest("other")) // the store is not quarantined
}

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
