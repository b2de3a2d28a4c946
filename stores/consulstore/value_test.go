package consulstore_test

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

func TestValuesExpire(t *testing.T) {
	t.Parallel()
	s, clock := store(t, client(t, testserver.Consul(t).Addr)), &wallClock{}
	clock.of(s)
	declareNew(t, s)
	acceptance.ValueExpiry{
		Store:   s,
		Request: func(key string) quorum.Request { return voteRequest(key, owner()) },
		Advance: clock.Advance,
		Clean:   func() { consulstore.CleanTexts(s) },
	}.Run(t)
}

func TestCleanupReadsOnlyValuesThatExpire(t *testing.T) {
	t.Parallel()
	const brief, permanent = time.Hour, 100 * 365 * 24 * time.Hour
	c := client(t, testserver.Consul(t).Addr)
	s, clock := store(t, c), &wallClock{}
	clock.of(s)
	declareNew(t, s)
	_ = s.Close() // disables background cleanup
	swap := func(key, old, put string, keep time.Duration) {
		t.Helper()
		r := voteRequest(key, owner())
		r.Keep = keep
		if now, _, err := s.SwapValue(t.Context(), r, old, put); now != put || err != nil {
			t.Fatalf("SwapValue(%q, %q) of %s = %q, %v", old, put, key, now, err)
		}
	}
	// An earlier release writes values without changing the index.
	writeUnindexed := func(key, value string) {
		t.Helper()
		if _, err := c.KV().Put(&api.KVPair{Key: "quorum/:value/" + key + "/text", Value: []byte(value)}, nil); err != nil {
			t.Fatal(err)
		}
	}
	want := func(entries int, values ...string) {
		t.Helper()
		page, err := s.ListValues(t.Context(), voteRequest("", owner()), "")
		index, _, indexErr := c.KV().Keys("quorum/:expiry/", "", nil)
		if err != nil || indexErr != nil || len(index) != entries || !slices.Equal(page.Names, values) {
			t.Errorf("got the values %q and the index %q, want %q and %d entries; errors %v, %v", page.Names, index, values, entries, err, indexErr)
		}
	}
	for _, key := range []string{"a/../empty", "job", "overwritten"} {
		swap(key, "", "fence", brief)
	}
	swap("a/../empty", "fence", "later fence", brief)
	swap("job", "fence", "done", permanent)
	writeUnindexed("overwritten", `{"text":"done","end":99999999}`)
	writeUnindexed("unindexed", `{"text":"fence","end":1}`)
	want(2, "a/../empty", "job", "overwritten", "unindexed")

	for _, key := range []string{"lock 1", "lock 2"} {
		clock.Advance(40 * time.Minute)
		acceptance.MustAcquire(t, s, voteRequest(key, owner())) // the store learns the time
	}
	if err := s.CleanValues(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	want(0, "job", "overwritten", "unindexed")
	if err := s.CleanValues(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	want(0, "job", "overwritten")
}

// TestValueRoundTrips checks that reading a value takes one round trip, as does a subsequent write.
// The counts are exact, because Once guarantees one round trip for a completed job.
func TestValueRoundTrips(t *testing.T) {
	t.Parallel()
	c, requests := countedClient(t, testserver.Consul(t).Addr)
	s := store(t, c)
	declareNew(t, s)
	_ = s.Close() // disables background cleanup
	r := voteRequest("k", owner())
	r.Keep = time.Hour
	for _, step := range []struct {
		old, put, want string
		requests       int64
	}{
		{"", "", "", 1},
		{"", "a", "a", 1},
		{"a", "b", "b", 1},
		{"a", "c", "b", 1},
	} {
		requests.n.Store(0)
		now, complete, err := s.SwapValue(t.Context(), r, step.old, step.put)
		if n := requests.n.Load(); now != step.want || !complete || err != nil || n != step.requests {
			t.Errorf("SwapValue(%q, %q) = %q, %v, %v, and took %d requests", step.old, step.put, now, complete, err, n)
		}
	}
}

// TestRestoredValuesAreIncomplete checks that a client that has seen a later state reports restored
// values as incomplete.
func TestRestoredValuesAreIncomplete(t *testing.T) {
	s, node := fresh(t)
	c := client(t, node.Addr)
	r := voteRequest("k", owner())
	r.Keep = time.Hour
	want := func(old, put, want string, wantComplete bool) {
		t.Helper()
		if now, complete, err := s.SwapValue(t.Context(), r, old, put); now != want || complete != wantComplete || err != nil {
			t.Errorf("SwapValue(%q, %q) = %q, complete %v, %v", old, put, now, complete, err)
		}
	}
	want("", "a", "a", true)
	backup, _, err := c.Snapshot().Save(nil)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(backup)
	if err != nil {
		t.Fatal(err)
	}
	_ = backup.Close()
	want("a", "b", "b", true)
	if err := c.Snapshot().Restore(nil, bytes.NewReader(text)); err != nil {
		t.Fatal(err)
	}
	want("", "", "a", false)
}
