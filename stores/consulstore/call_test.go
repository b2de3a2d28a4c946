package consulstore_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// duplicator duplicates every transaction after its response, as a network might, and returns the first
// response.
type duplicator struct{ http.Transport }

func (d *duplicator) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/v1/txn" {
		return d.Transport.RoundTrip(r)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	first, err := d.Transport.RoundTrip(r)
	if err == nil {
		again := r.Clone(r.Context())
		again.Body = io.NopCloser(bytes.NewReader(body))
		if second, err := d.Transport.RoundTrip(again); err == nil {
			_ = second.Body.Close()
		}
	}
	return first, err
}

// TestDuplicateTransactionsHaveNoEffect checks that a duplicate transaction fails, because it
// compares keys that the original has changed.
func TestDuplicateTransactionsHaveNoEffect(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t)
	transport := &duplicator{http.Transport{MaxIdleConnsPerHost: 64}}
	t.Cleanup(transport.CloseIdleConnections)
	c, err := api.NewClient(&api.Config{Address: node.Addr, HttpClient: &http.Client{Transport: transport}})
	if err != nil {
		t.Fatal(err)
	}
	s := store(t, c)
	declareNew(t, s)
	for last, n := int64(0), 0; n < 5; n++ {
		a := voteRequest("k", owner())
		g := mustAcquire(t, s, a)
		if last > 0 && g.Token != last+1 {
			t.Errorf("token %d after %d", g.Token, last)
		}
		a.Floor = g.Token + 5
		if last = mustExtend(t, s, a).Token; last != g.Token+5 {
			t.Errorf("token %d after raising %d by 5", last, g.Token)
		}
		mustRelease(t, s, a)
		wantOutcome(t, s.Release(t.Context(), a), quorum.OutcomeNotHeld)
	}
}

// TestDelayedTransactionIsRejected checks that an Acquire gets no vote if its transaction arrives
// after the owner's release.
func TestDelayedTransactionIsRejected(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t)
	s := store(t, client(t, node.Addr))
	declareNew(t, s)
	other := store(t, client(t, node.Addr))
	a := voteRequest("k", owner())
	s.AfterRead(sync.OnceFunc(func() {
		late := a
		late.Entomb = true
		wantOutcome(t, other.Release(t.Context(), late), quorum.OutcomeNotHeld)
	}))
	_, err := s.Acquire(t.Context(), a)
	wantOutcome(t, err, quorum.OutcomeContended)
	mustAcquire(t, s, voteRequest("k", owner()))
}

// TestConflictLeavesNoSession checks that a retried release reuses the session of its tombstone.
func TestConflictLeavesNoSession(t *testing.T) {
	s, node := fresh(t)
	r := voteRequest("k", owner())
	r.Mode, r.Entomb, r.Limit = quorum.ModeShared, true, 20*time.Second // only the tombstone's session lasts 23 s
	mustAcquire(t, s, r)
	other := store(t, client(t, node.Addr))
	conflicts := 3
	s.AfterRead(func() {
		if conflicts--; conflicts >= 0 {
			reader := voteRequest("k", owner())
			reader.Mode = quorum.ModeShared
			mustAcquire(t, other, reader)
		}
	})
	mustRelease(t, s, r)
	sessions, _, err := client(t, node.Addr).Session().List(nil)
	if err != nil {
		t.Fatal(err)
	}
	tombs := 0
	for _, session := range sessions {
		if ttl, _ := time.ParseDuration(session.TTL); ttl >= r.MaxTTL+r.Limit {
			tombs++
		}
	}
	if tombs != 1 || conflicts >= 0 {
		t.Errorf("%d sessions for one tombstone, want 1; %d planned conflicts did not occur", tombs, conflicts)
	}
}

// TestDecisionsUseOnlyLinearizableReads covers the paths that skip or batch reads. Consul serves a
// transaction without writes from one server's state unless the request asks for consistency.
func TestDecisionsUseOnlyLinearizableReads(t *testing.T) {
	_, node := fresh(t)
	write := regexp.MustCompile(`"Verb":"(set|cas|lock|delete[a-z-]*)"`)
	s := intercepted(t, node, func(r *http.Request) (*http.Response, error) {
		reads := r.Method == http.MethodGet
		if r.URL.Path == "/v1/txn" {
			body, _ := r.GetBody()
			text, _ := io.ReadAll(body)
			reads = !write.Match(text)
		}
		if reads && !r.URL.Query().Has("consistent") {
			t.Errorf("%s %s may return stale data", r.Method, r.URL)
		}
		return nil, nil
	})
	for range 40 { // enough for predictions and session reuse
		cycle(t, s, "k")
	}
	held, next := longRequest("k"), waiter(owner(), 1)
	next.TTL, next.MaxTTL, next.Claim = held.TTL, held.MaxTTL, time.Minute
	mustAcquire(t, s, held)
	mustAcquire(t, s, held)
	mustExtend(t, s, held)
	mustWait(t, s, next)
	mustWait(t, s, next)
	mustRelease(t, s, held)
	mustAcquire(t, s, next)
	_, inspectErr := s.Inspect(t.Context(), held)
	_, listErr := s.List(t.Context(), held, "")
	_, counterErr := s.HighestCounter(t.Context(), held)
	_, _, valueErr := s.SwapValue(t.Context(), held, "", "text")
	_, cleanErr := s.Clean(t.Context())
	if err := errors.Join(inspectErr, listErr, counterErr, valueErr, cleanErr); err != nil {
		t.Error(err)
	}
}
