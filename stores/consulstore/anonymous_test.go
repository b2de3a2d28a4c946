package consulstore_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
	"github.com/quorumlock/quorum/stores/memstore"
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

// lossyValues is a peer of a Consul store that can fail every request for the value of the key k.
type lossyValues struct {
	*memstore.Store
	failing atomic.Bool
}

func (s *lossyValues) Limits() quorum.Limits {
	limits := s.Store.Limits()
	limits.Reach = quorum.ReachCluster
	return limits
}

func (s *lossyValues) SwapValue(ctx context.Context, r quorum.Request, old, put string) (string, bool, error) {
	if r.Key == "k" && s.failing.Load() {
		return "", false, errors.New("the request was lost")
	}
	return s.Store.SwapValue(ctx, r, old, put)
}

// awaitValues waits until every store votes and serves values.
func awaitValues(t *testing.T, l *quorum.Locker) {
	t.Helper()
	await(t, "all stores to serve values", func() bool {
		time.Sleep(100 * time.Millisecond)
		_, _ = l.Value(t.Context(), "other")
		status, err := l.Inspect(t.Context(), "other")
		return err == nil && !slices.ContainsFunc(status.Stores, func(s quorum.StoreStatus) bool {
			return s.Err != nil || s.State.Quarantine || s.ValuesErr != nil || s.Restoring
		})
	})
}

func TestValueSurvivesRecoveryFromAnAnonymousListing(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	node := testserver.Consul(t, testserver.ConsulTokens(management))
	token := restrictedToken(t, node, "quorum", "nothing")
	b, c := &lossyValues{Store: memstore.New("b", memstore.Forgetful())}, &lossyValues{Store: memstore.New("c")}
	locker := func(a quorum.Store) *quorum.Locker {
		set, err := quorum.Combine(quorum.Consensus(), a, b, c)
		must(err)
		l, err := quorum.New(set, quorum.TTL(maxTTL), quorum.MaxTTL(maxTTL))
		must(err)
		t.Cleanup(func() { _ = l.Close(context.Background()) })
		return l
	}
	writer := locker(store(t, tokenClient(t, node, token)))
	must(writer.Init(t.Context()))
	awaitValues(t, writer)
	c.failing.Store(true) // only a and b get the value
	lease, err := writer.Acquire(t.Context(), "k")
	must(err)
	must(lease.SetValue(t.Context(), "x"))
	must(writer.Close(t.Context()))
	c.failing.Store(false)

	b.Restart(false)
	restorer := locker(anonymousListings(t, node, token))
	awaitValues(t, restorer)
	must(restorer.Close(t.Context()))

	reader := locker(intercepted(t, node, func(*http.Request) (*http.Response, error) { return nil, errors.New("the agent is down") }))
	lease, err = reader.Acquire(t.Context(), "k")
	must(err)
	if got, err := lease.Value(t.Context()); got != "x" || err != nil {
		t.Errorf("Value = %q, %v; want the last value that was written", got, err)
	}
}
