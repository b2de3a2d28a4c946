package consulstore_test

import (
	"bytes"
	"io"
	"testing"
	"time"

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
