package kubestore_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// TestWatchFailsIfServerEndsItImmediately checks that Watch returns an error if the server ends a watch
// immediately, so that the caller backs off.
func TestWatchFailsIfServerEndsItImmediately(t *testing.T) {
	node := testserver.Leases(t)
	gone := meta.Status{
		TypeMeta: meta.TypeMeta{Kind: "Status", APIVersion: "v1"}, Status: meta.StatusFailure,
		Code: http.StatusGone, Reason: meta.StatusReasonExpired,
	}
	requests := 0
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := store(t, client(t, node, func(rt http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.URL.Query().Get("watch") == "" {
				return rt.RoundTrip(r)
			}
			if requests++; requests == 10 {
				cancel()
			}
			w := httptest.NewRecorder()
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusGone)
			return w.Result(), json.NewEncoder(w).Encode(gone)
		})
	}))
	newClocks(s) // no time passes for the store, however slow the machine is
	err := s.Watch(ctx, voteRequest("k", quorum.Owner{}), func(quorum.Wake) {})
	if err == nil || !strings.Contains(err.Error(), "immediately") || requests != 1 {
		t.Errorf("Watch sent %d requests to a server that responds with 410 and returned %v, want one request and an error", requests, err)
	}
}
