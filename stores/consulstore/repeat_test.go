package consulstore_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// failingServer imitates a server or an agent that fails while it has one request of a client.
type failingServer struct {
	*consulstore.Store
	other *consulstore.Store // another client, which no failure affects

	mu        sync.Mutex
	match     string // fails the next request whose URL or body contains it
	meanwhile func()
	url       string // of the failed request
	body      []byte
}

// anyWrite appears in every write transaction, which sets a witness key.
const anyWrite = `"Verb":"set"`

// newFailingServer returns a client whose failed request is either executed without a response, or
// delayed while the agent reports a failure of the server.
func newFailingServer(t *testing.T, node *testserver.ConsulNode, executes bool) *failingServer {
	admin := client(t, node.Addr)
	if _, err := admin.KV().DeleteTree("quorum/", nil); err != nil {
		t.Fatal(err)
	}
	f := &failingServer{other: store(t, admin)}
	f.Store = intercepted(t, node, func(r *http.Request) (*http.Response, error) {
		var body []byte
		if r.Body != nil {
			body, _ = io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
		}
		f.mu.Lock()
		fails, meanwhile := f.match != "" && strings.Contains(r.URL.String()+string(body), f.match), f.meanwhile
		if fails {
			f.match, f.url, f.body = "", r.URL.String(), body
		}
		f.mu.Unlock()
		if !fails {
			return nil, nil
		}
		if executes {
			f.deliver(t)
		}
		if meanwhile != nil {
			meanwhile()
		}
		if executes {
			return nil, io.EOF
		}
		return &http.Response{StatusCode: http.StatusInternalServerError, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("rpc error making call: EOF"))}, nil
	})
	now := time.Now()
	for _, s := range []*consulstore.Store{f.Store, f.other} {
		s.SetWall(func() time.Time { return now }) // advancing the step would be another write
	}
	declareNew(t, f.Store)
	return f
}

// fail makes the next matching request fail. meanwhile, unless it is nil, runs before the client notices.
func (f *failingServer) fail(match string, meanwhile func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.match, f.meanwhile = match, meanwhile
}

// deliver sends the failed request to the server, and reports whether it succeeded.
func (f *failingServer) deliver(t *testing.T) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	var response *http.Response
	r, err := http.NewRequest(http.MethodPut, f.url, bytes.NewReader(f.body))
	if err == nil {
		r.Close = true
		response, err = http.DefaultClient.Do(r)
	}
	if err != nil {
		t.Errorf("deliver the failed request: %v", err)
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// Each case makes a server fail during one write, and then restores the earlier state as far as
// possible. The call must succeed, and its first write must not take effect afterward.
func TestCallIsRepeatedAfterItsServerFails(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t)
	for name, test := range map[string]func(t *testing.T, f *failingServer, r quorum.Request){
		"acquisition": func(t *testing.T, f *failingServer, r quorum.Request) {
			f.fail(anyWrite, nil)
			mustAcquire(t, f, r)
			mustRelease(t, f, r)
		},
		"higher token": func(t *testing.T, f *failingServer, r quorum.Request) {
			r.Floor = mustAcquire(t, f, r).Token + 5
			f.fail(anyWrite, nil)
			if g := mustExtend(t, f, r); g.Token != r.Floor {
				t.Errorf("token %d, want %d", g.Token, r.Floor)
			}
		},
		"release": func(t *testing.T, f *failingServer, r quorum.Request) {
			mustAcquire(t, f, r)
			f.fail(anyWrite, nil)
			mustRelease(t, f, r)
			cycle(t, f.other, r.Key)
		},
		"joining the queue": func(t *testing.T, f *failingServer, r quorum.Request) {
			mustAcquire(t, f.other, longRequest(r.Key))
			r.Wait, r.Keep, r.Claim = quorum.WaitTake, 30*time.Second, 30*time.Second
			f.fail(anyWrite, nil)
			_, err := f.Acquire(t.Context(), r)
			wantOutcome(t, err, quorum.OutcomeContended)
			mustRelease(t, f, r)
		},
		"value": func(t *testing.T, f *failingServer, r quorum.Request) {
			f.fail(anyWrite, nil)
			for _, swap := range [][2]string{{"", "x"}, {"x", ""}} {
				if now, _, err := f.SwapValue(t.Context(), r, swap[0], swap[1]); err != nil || now != swap[1] {
					t.Errorf("SwapValue = %q, %v; want %q", now, err, swap[1])
				}
			}
		},
	} {
		for suffix, executes := range map[string]bool{"/delayed": false, "/executed": true} {
			t.Run(name+suffix, func(t *testing.T) {
				f := newFailingServer(t, node, executes)
				test(t, f, longRequest("k"))
				if f.deliver(t) {
					t.Error("the first write took effect after the call had completed")
				}
			})
		}
	}

	t.Run("reads and sessions", func(t *testing.T) {
		f, r := newFailingServer(t, node, false), longRequest("k")
		f.fail("/session/create", nil)
		mustAcquire(t, f, r)
		for _, match := range []string{"/session/renew", "/txn"} {
			f.fail(match, nil)
			mustExtend(t, f, r)
		}
		f.fail("/txn", nil)
		if _, err := f.Inspect(t.Context(), r); err != nil {
			t.Error(err)
		}
	})

	t.Run("a rejected owner must release", func(t *testing.T) {
		f, r := newFailingServer(t, node, false), longRequest("k")
		f.fail(anyWrite, func() { _, _ = f.other.Acquire(t.Context(), longRequest("k")) })
		for range 2 {
			_, err := f.Acquire(t.Context(), r)
			if refused, ok := errors.AsType[*quorum.RefusedError](err); !ok || refused.Outcome != quorum.OutcomeContended || refused.Clean {
				t.Fatalf("Acquire: %#v, want contention that is not clean", err)
			}
			r.Owner.Attempt++
		}
	})

	t.Run("a quarantine that the call may have ended", func(t *testing.T) {
		f, r := newFailingServer(t, node, true), longRequest("")
		err := f.Raise(t.Context(), r, quorum.Raise{Forgotten: true})
		step, readErr := f.ReadStep(t.Context(), r)
		if err := errors.Join(err, readErr); err != nil {
			t.Fatal(err)
		}
		f.fail(anyWrite, nil)
		wantOutcome(t, f.Raise(t.Context(), r, quorum.Raise{Quarantine: step.Quarantine, Fresh: true}), quorum.OutcomeUnknown)
	})

	t.Run("release while another reader expires", func(t *testing.T) {
		f, r, other := newFailingServer(t, node, true), longRequest("k"), longRequest("k")
		r.Mode, other.Mode = quorum.ModeShared, quorum.ModeShared
		mustAcquire(t, f.other, other)
		mustAcquire(t, f, r)
		admin := client(t, node.Addr)
		f.fail(anyWrite, func() { _, _ = admin.Session().Destroy(sessionsOf(t, admin, "k")[0], nil) })
		mustRelease(t, f, r)
	})

	for name, lose := range map[string]func(t *testing.T, f *failingServer){
		"expired": func(t *testing.T, _ *failingServer) {
			admin := client(t, node.Addr)
			_, _ = admin.Session().Destroy(sessionsOf(t, admin, "k")[0], nil)
		},
		"was taken": func(t *testing.T, f *failingServer) {
			r := longRequest("k")
			r.Kind = quorum.KindForce
			_, _ = f.other.Acquire(t.Context(), r)
		},
	} {
		t.Run("release of a vote that "+name, func(t *testing.T) {
			f, r := newFailingServer(t, node, false), longRequest("k")
			mustAcquire(t, f, r)
			f.fail(anyWrite, func() { lose(t, f) })
			wantOutcome(t, f.Release(t.Context(), r), quorum.OutcomeNotHeld)
		})
	}
}
