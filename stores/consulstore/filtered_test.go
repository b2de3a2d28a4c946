package consulstore_test

import (
	"errors"
	"io/fs"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/testserver"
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
