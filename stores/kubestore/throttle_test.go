package kubestore_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/testserver"
)

func TestThrottledRequestsAreRepeatedOrDelayed(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t)
	var rejections, requests atomic.Int32
	retryAfter := ""
	s := store(t, client(t, node, func(rt http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			if requests.Add(1); r.Method != http.MethodPut || rejections.Add(-1) < 0 {
				return rt.RoundTrip(r)
			}
			w := httptest.NewRecorder()
			w.Header().Set("Retry-After", retryAfter)
			http.Error(w, "Too many requests, please try again later.", http.StatusTooManyRequests)
			return w.Result(), nil
		})
	}))
	declareNew(t, s)
	_ = s.Close() // disables background cleanup, whose requests would be counted
	held := voteRequest("held", owner())
	rejections.Store(2)
	mustAcquire(t, s, held)

	retryAfter = "60"
	rejections.Store(1)
	for call := range 3 {
		requests.Store(0)
		_, err := s.Acquire(t.Context(), voteRequest("k", owner()))
		wantOutcome(t, err, quorum.OutcomeUndelivered)
		if !strings.Contains(err.Error(), "throttling") || call > 0 && requests.Load() > 0 {
			t.Errorf("call %d sent %d requests and returned %v; want a pause that is explained", call, requests.Load(), err)
		}
	}
	mustExtend(t, s, held)
	mustRelease(t, s, held)
}
