package consulstore_test

import (
	"errors"
	"io"
	"net/http"
	"regexp"
	"testing"
	"time"
)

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
