package consulstore_test

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestRateLimitsAreRetriedOnTheSameConnection(t *testing.T) {
	_, node := fresh(t)
	for name, limit := range map[string]struct {
		status int
		text   string
	}{
		"agent":  {http.StatusTooManyRequests, ""},
		"server": {http.StatusTooManyRequests, "rate limit exceeded, try again later or against a different server"},
		"leader": {http.StatusServiceUnavailable, "rate limit exceeded for operation that can only be performed by the leader, try again later"},
	} {
		t.Run(name, func(t *testing.T) {
			var rejections atomic.Int32
			s, connections := overHTTP2(t, node, func(w http.ResponseWriter, _ *http.Request) bool {
				if rejections.Add(-1) < 0 {
					return false
				}
				w.WriteHeader(limit.status)
				_, _ = io.WriteString(w, limit.text)
				return true
			})
			r := longRequest(name)
			rejections.Store(2)
			mustAcquire(t, s, r)
			rejections.Store(4)
			mustExtend(t, s, r)
			rejections.Store(2)
			if _, err := s.(quorum.Lister).List(t.Context(), r, ""); err != nil {
				t.Error(err)
			}
			rejections.Store(100)
			err := s.Release(t.Context(), r)
			if wantOutcome(t, err, quorum.OutcomeUndelivered); !strings.Contains(err.Error(), "limits.rpc_rate") {
				t.Errorf("the error does not name the setting: %v", err)
			}
			if n := connections.Load(); n != 1 {
				t.Errorf("%d connections, want 1", n)
			}
		})
	}
}

// A client passed to New reports less about a response than one from Opener.
func TestAgentRateLimitIsExplained(t *testing.T) {
	_, node := fresh(t)
	limits := testserver.ConsulConfig("limits", map[string]any{"rpc_rate": 0.001, "rpc_max_burst": 100})
	c := client(t, testserver.ConsulAgent(t, []*testserver.ConsulNode{node}, limits).Addr)
	s, r := store(t, c), longRequest("k")
	mustAcquire(t, s, r)
	for range 100 {
		_, _ = c.Status().Leader()
	}
	_, inspectErr := s.Inspect(t.Context(), r)
	_, extendErr := s.Extend(t.Context(), r)
	for _, err := range []error{inspectErr, extendErr, s.Release(t.Context(), r)} {
		if err == nil || !strings.Contains(err.Error(), "limits.rpc_rate") {
			t.Errorf("the error does not name the setting: %v", err)
		}
	}
}

func TestRetryAfterPausesAllButHolders(t *testing.T) {
	_, node := fresh(t)
	var reject atomic.Bool
	var requests atomic.Int32
	s, _ := overHTTP2(t, node, func(w http.ResponseWriter, _ *http.Request) bool {
		if requests.Add(1); !reject.CompareAndSwap(true, false) {
			return false
		}
		w.Header().Set("Retry-After", "60")
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	})
	held := longRequest("held")
	held.TTL = 30 * minTTL
	mustAcquire(t, s, held)
	reject.Store(true)
	for call := range 3 {
		requests.Store(0)
		_, err := s.Acquire(t.Context(), longRequest("k"))
		if wantOutcome(t, err, quorum.OutcomeUndelivered); call > 0 && requests.Load() > 0 {
			t.Errorf("call %d sent %d requests during the pause", call, requests.Load())
		}
	}
	mustExtend(t, s, held)
	mustRelease(t, s, held)
}
