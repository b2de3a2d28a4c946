package consulstore_test

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// An empty cluster may have replaced one whose votes are still held, however long it has been running.
func TestIdleClusterDoesNotSkipTheQuarantine(t *testing.T) {
	t.Parallel()
	c := client(t, testserver.Consul(t).Addr)
	await(t, "the cluster to report its server's uptime", func() bool {
		health, err := c.Operator().AutopilotServerHealth(nil)
		return err == nil && len(health.Servers) > 0
	})
	// Release 959f074e has stored this flag with the first key of a cluster, to skip the quarantine.
	if _, err := c.KV().Put(&api.KVPair{Key: "quorum-server", Value: []byte("id"), Flags: 1}, nil); err != nil {
		t.Fatal(err)
	}
	s, r := store(t, c), voteRequest("", quorum.Owner{})
	s.SetWall(func() time.Time { return time.Now().Add(time.Hour) })
	step, err := s.ReadStep(t.Context(), r)
	if err != nil || step.Unused || step.Quarantine == "" {
		t.Fatalf("ReadStep = %+v (%v), want an ordinary quarantine", step, err)
	}
	wantOutcome(t, s.Raise(t.Context(), r, quorum.Raise{Quarantine: step.Quarantine, Alone: true, Unused: true}), quorum.OutcomeQuarantined)
}

// TestStartupACLErrorIsNotCached checks that an ACL error from a starting server is
// not cached.
func TestStartupACLErrorIsNotCached(t *testing.T) {
	first, node := fresh(t)
	var once sync.Once
	s := intercepted(t, node, func(*http.Request) (reply *http.Response, err error) {
		once.Do(func() {
			reply = &http.Response{StatusCode: http.StatusForbidden, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("ACL not found"))}
		})
		return reply, nil
	})
	_, err := s.Acquire(t.Context(), voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	want := mustAcquire(t, first, voteRequest("a", owner())).Server
	if g := mustAcquire(t, s, voteRequest("b", owner())); g.Server != want || len(s.Advice()) > 0 {
		t.Errorf("the server is %q with advice %q, want %q and none", g.Server, s.Advice(), want)
	}
}

// TestFirstCallHonorsTimeout checks that the call timeout includes the lookup of the cluster's
// identity.
func TestFirstCallHonorsTimeout(t *testing.T) {
	_, node := fresh(t)
	var mu sync.Mutex
	var first time.Time
	s := intercepted(t, node, func(r *http.Request) (*http.Response, error) {
		mu.Lock()
		defer mu.Unlock()
		ends, limited := r.Context().Deadline()
		if first.IsZero() {
			first = ends
		}
		if !limited || ends.After(first) {
			t.Errorf("%s %s has the deadline %v, want at most that of the first request, %v", r.Method, r.URL.Path, ends, first)
		}
		return nil, nil
	})
	mustAcquire(t, s, voteRequest("k", owner()))
}
