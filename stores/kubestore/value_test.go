package kubestore_test

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
)

func TestValuesExpire(t *testing.T) {
	s := store(t, client(t, testserver.Leases(t), nil))
	x := newClocks(s)
	declareNew(t, s)
	acceptance.ValueExpiry{
		Store:   s,
		Request: func(key string) quorum.Request { return voteRequest(key, owner()) },
		Advance: func(d time.Duration) { x.wall = x.wall.Add(d) },
		Clean:   func() { kubestore.CleanTexts(s) },
	}.Run(t)
}

func TestCleanupReadsOnlyExpiredValues(t *testing.T) {
	c := client(t, testserver.Leases(t), nil)
	s := store(t, c)
	x := newClocks(s)
	declareNew(t, s)
	_ = s.Close() // disables background cleanup
	for key, keep := range map[string]time.Duration{"empty": time.Hour, "job": 1000 * time.Hour, "unlabeled": time.Hour} {
		r := voteRequest(key, owner())
		r.Keep = keep
		if _, _, err := s.SwapValue(t.Context(), r, "", "text"); err != nil {
			t.Fatal(err)
		}
	}
	// An earlier release writes no label.
	err := c.Patch(types.MergePatchType).Namespace(namespace).Resource("leases").Name(s.ValueName("unlabeled")).
		Body([]byte(`{"metadata":{"labels":{"quorumlock.github.io/end":null}}}`)).Do(t.Context()).Error()
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"lock 1", "lock 2"} {
		x.wall = x.wall.Add(40 * time.Minute)
		acceptance.MustAcquire(t, s, voteRequest(key, owner())) // the store learns the time
	}
	for scan, want := range [][]string{{"job", "unlabeled"}, {"job"}} {
		s.CleanValues(t.Context(), scan == 1)
		page, err := s.ListValues(t.Context(), voteRequest("", owner()), "")
		if slices.Sort(page.Names); err != nil || !slices.Equal(page.Names, want) {
			t.Errorf("ListValues = %q, %v, want %q", page.Names, err, want)
		}
	}
}

// TestValueRoundTrips checks that reading a value takes two round trips, as does a subsequent write.
// The counts are exact, because the package documentation guarantees them.
func TestValueRoundTrips(t *testing.T) {
	requests := &counter{}
	s := store(t, client(t, testserver.Leases(t), func(rt http.RoundTripper) http.RoundTripper { requests.RoundTripper = rt; return requests }))
	declareNew(t, s)
	_ = s.Close() // disables background cleanup
	r := voteRequest("k", owner())
	r.Keep = time.Hour
	for _, step := range []struct{ old, put, want string }{{"", "", ""}, {"", "a", "a"}, {"a", "b", "b"}, {"a", "c", "b"}} {
		requests.n.Store(0)
		now, complete, err := s.SwapValue(t.Context(), r, step.old, step.put)
		if n := requests.n.Load(); now != step.want || !complete || err != nil || n != 2 {
			t.Errorf("SwapValue(%q, %q) = %q, %v, %v, and took %d requests", step.old, step.put, now, complete, err, n)
		}
	}
}

// TestValueAndRecordAreConsistent changes the record between the two reads of a value, and
// between a write and the following read.
func TestValueAndRecordAreConsistent(t *testing.T) {
	node := testserver.Leases(t)
	var between func()
	s := store(t, client(t, node, func(rt http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			reply, err := rt.RoundTrip(r)
			if f := between; f != nil {
				between = nil
				f()
			}
			return reply, err
		})
	}))
	declareNew(t, s)
	other := store(t, client(t, node, nil))
	r := voteRequest("k", owner())
	r.Keep = time.Hour
	// The store loses and recovers a value while the client is reading.
	between = func() {
		if now, _, err := other.SwapValue(t.Context(), r, "", "a"); now != "a" || err != nil {
			t.Errorf("SwapValue = %q, %v", now, err)
		}
		step, err := other.ReadStep(t.Context(), r)
		if err == nil {
			err = other.CompleteValues(t.Context(), r, step.Base)
		}
		if err != nil {
			t.Error(err)
		}
	}
	if now, complete, err := s.SwapValue(t.Context(), r, "", ""); now != "a" || !complete || err != nil {
		t.Errorf("a concurrently recovered value reads %q, complete %v, error %v", now, complete, err)
	}
	// Another set takes the store over while the client writes.
	between = func() {
		if err := other.Serve(t.Context(), r, []quorum.Fingerprint{r.Set}, []quorum.Fingerprint{r.Set + 1}); err != nil {
			t.Error(err)
		}
	}
	_, _, err := s.SwapValue(t.Context(), r, "a", "b")
	wantOutcome(t, err, quorum.OutcomeMismatch)
}
