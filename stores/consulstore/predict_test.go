package consulstore_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// predicting is a client that relies on its predictions of the keys "a" and "b". It released "b" last.
type predicting struct {
	*consulstore.Store
	other     *consulstore.Store // has other witness keys
	admin     *api.Client
	prefix    string
	now       clock.Manual
	requests  atomic.Int64
	intercept func(*http.Request) (*http.Response, error) // may be nil
}

// newPredicting uses a prefix that is unique to the test.
func newPredicting(t *testing.T, node *testserver.ConsulNode) *predicting {
	p := &predicting{admin: client(t, node.Addr), prefix: strings.ReplaceAll(t.Name(), "/", "-")}
	p.Store = intercepted(t, node, func(r *http.Request) (*http.Response, error) {
		p.requests.Add(1)
		if p.intercept == nil {
			return nil, nil
		}
		return p.intercept(r)
	}, consulstore.Prefix(p.prefix))
	p.other = store(t, p.admin, consulstore.Prefix(p.prefix))
	for i, s := range []*consulstore.Store{p.Store, p.other} {
		freeze(s)
		s.SetWitnessSlot(uint8(2 * i))
	}
	p.SetClock(&p.now)
	declareNew(t, p.Store)
	for range consulstore.MinStreak {
		cycle(t, p, "a")
		cycle(t, p, "b")
	}
	p.wantCycle(t, "a", 2)
	p.wantCycle(t, "b", 2)
	return p
}

func (p *predicting) wantCycle(t *testing.T, key string, requests int64) {
	t.Helper()
	p.requests.Store(0)
	cycle(t, p, key)
	if n := p.requests.Load(); n != requests {
		t.Errorf("acquiring and releasing %q took %d requests, want %d", key, n, requests)
	}
}

// votes returns the sessions that hold a key.
func (p *predicting) votes(t *testing.T, key string) (sessions []string) {
	t.Helper()
	pairs, _, err := p.admin.KV().List(p.prefix+"/"+consulstore.LockDir(key)+"vote/", nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, pair := range pairs {
		sessions = append(sessions, pair.Session)
	}
	return sessions
}

func (p *predicting) wantRejection(t *testing.T, key string, want quorum.Outcome) {
	t.Helper()
	_, err := p.Acquire(t.Context(), longRequest(key))
	wantOutcome(t, err, want)
}

// runPredicting runs each case with new clients, on one server.
func runPredicting(t *testing.T, cases map[string]func(*testing.T, *predicting)) {
	t.Parallel()
	node := testserver.Consul(t)
	for name, run := range cases {
		t.Run(name, func(t *testing.T) { run(t, newPredicting(t, node)) })
	}
}

func isRenewal(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/v1/session/renew/") }

func TestPredictedAcquisition(t *testing.T) {
	runPredicting(t, map[string]func(*testing.T, *predicting){
		"other keys do not disturb it": func(t *testing.T, p *predicting) {
			for _, key := range []string{"a", "b", "a"} {
				cycle(t, p.other, "other")
				p.wantCycle(t, key, 2)
			}
		},
		"held by another client": func(t *testing.T, p *predicting) {
			mustAcquire(t, p.other, longRequest("a"))
			p.wantRejection(t, "a", quorum.OutcomeContended)
		},
		"held without a counter": func(t *testing.T, p *predicting) {
			for _, key := range []string{"new", "a"} {
				mustAcquire(t, p.other, longRequest(key))
				if _, err := p.admin.KV().Delete(p.prefix+"/"+consulstore.LockDir(key)+"count", nil); err != nil {
					t.Fatal(err)
				}
				p.wantRejection(t, key, quorum.OutcomeContended)
				cycle(t, p, "b")
			}
		},
		"tombstone": func(t *testing.T, p *predicting) {
			late := longRequest("a")
			release := late
			release.Entomb = true
			_ = p.other.Release(t.Context(), release) // the owner has no vote
			if _, err := p.Acquire(t.Context(), late); !errors.As(err, new(*quorum.RefusedError)) {
				t.Errorf("Acquire after the owner's release = %v, want a rejection", err)
			}
		},
		"keys that change hands fail one write": func(t *testing.T, p *predicting) {
			for i, key := range []string{"a", "b", "a", "b"} {
				cycle(t, p.other, key)
				p.wantCycle(t, key, []int64{4, 3, 3, 3}[i])
			}
		},
		"a key that changes hands does not affect the others": func(t *testing.T, p *predicting) {
			cycle(t, p.other, "a")
			p.wantCycle(t, "a", 4)
			for range consulstore.MinStreak {
				p.wantCycle(t, "b", 3)
				cycle(t, p.other, "a")
				p.wantCycle(t, "a", 3)
			}
			p.wantCycle(t, "b", 2)
			p.wantCycle(t, "a", 3)
			p.wantCycle(t, "a", 2)
		},
		"a shared witness fails one write": func(t *testing.T, p *predicting) {
			p.other.SetWitnessSlot(0)
			for i := range 2 * consulstore.MinStreak {
				cycle(t, p.other, "other")
				p.wantCycle(t, []string{"a", "b"}[i%2], 4-int64(min(i, 1)))
			}
		},
	})
}

func TestPredictedAcquisitionRenewsItsSession(t *testing.T) {
	cases := map[string]func(*testing.T, *predicting){
		"in the same round trip": func(t *testing.T, p *predicting) {
			p.now.Advance(time.Second)
			meet := make(chan struct{})
			p.intercept = func(r *http.Request) (*http.Response, error) { // holds each request until the other is sent
				select {
				case meet <- struct{}{}:
				case <-meet:
				case <-r.Context().Done():
				}
				return nil, nil
			}
			r := longRequest("a")
			p.requests.Store(0)
			mustAcquire(t, p, r)
			if n := p.requests.Load(); n != 2 {
				t.Errorf("the acquisition took %d requests, want 2", n)
			}
			p.intercept = nil
			mustRelease(t, p, r)
			p.wantCycle(t, "b", 2) // the renewal was recorded
		},
		"after a wrong prediction": func(t *testing.T, p *predicting) {
			cycle(t, p.other, "a")
			p.now.Advance(time.Second)
			p.wantCycle(t, "a", 5)
			p.wantCycle(t, "b", 3)
		},
		"destroyed session": func(t *testing.T, p *predicting) {
			r := longRequest("b")
			mustAcquire(t, p, r)
			session := p.votes(t, "b")[0]
			mustRelease(t, p, r)
			if _, err := p.admin.Session().Destroy(session, nil); err != nil {
				t.Fatal(err)
			}
			p.now.Advance(time.Second)
			mustAcquire(t, p, longRequest("a"))
			if votes := p.votes(t, "a"); len(votes) != 1 {
				t.Errorf("the lock has the votes %q, want one", votes)
			}
		},
		"no session can be renewed or created": func(t *testing.T, p *predicting) {
			p.now.Advance(time.Second)
			p.intercept = func(r *http.Request) (*http.Response, error) {
				if strings.HasPrefix(r.URL.Path, "/v1/session/") {
					return failure(http.StatusForbidden), nil
				}
				return nil, nil
			}
			p.wantRejection(t, "a", quorum.OutcomeUnknown) // the vote was written
		},
	}
	for _, status := range []int{http.StatusNotFound, http.StatusInternalServerError} {
		cases["the vote moves after status "+strconv.Itoa(status)] = func(t *testing.T, p *predicting) {
			p.now.Advance(time.Second)
			var unrenewed string
			p.intercept = func(r *http.Request) (*http.Response, error) {
				if !isRenewal(r) {
					return nil, nil
				}
				unrenewed = path.Base(r.URL.Path)
				return failure(status), nil
			}
			mustAcquire(t, p, longRequest("a"))
			if votes := p.votes(t, "a"); unrenewed == "" || len(votes) != 1 || slices.Contains(votes, unrenewed) {
				t.Errorf("the lock has the votes %q, want one without the session %q", votes, unrenewed)
			}
		}
	}
	runPredicting(t, cases)
}

func failure(status int) *http.Response {
	w := httptest.NewRecorder()
	http.Error(w, http.StatusText(status), status)
	return w.Result()
}

// TestPredictedAcquisitionDetectsARestore restores a backup in which the predicted key is unchanged.
func TestPredictedAcquisitionDetectsARestore(t *testing.T) {
	runPredicting(t, map[string]func(*testing.T, *predicting){
		"of its own vote": func(t *testing.T, p *predicting) {
			restore := backUp(t, p.admin)
			mustAcquire(t, p, longRequest("lost"))
			cycle(t, p, "b") // leaves a spare session that the backup lacks
			restore()
			p.wantRejection(t, "a", quorum.OutcomeQuarantined)
		},
		"of a vote that it has read": func(t *testing.T, p *predicting) {
			restore := backUp(t, p.admin)
			mustAcquire(t, p.other, longRequest("lost"))
			p.wantRejection(t, "lost", quorum.OutcomeContended)
			restore()
			p.wantRejection(t, "a", quorum.OutcomeQuarantined)
		},
		"without writing a vote": func(t *testing.T, p *predicting) {
			restore := backUp(t, p.admin)
			cycle(t, p, "b")
			restore()
			p.wantRejection(t, "a", quorum.OutcomeQuarantined)
			if votes := p.votes(t, "a"); len(votes) > 0 {
				t.Errorf("the rejected acquisition left the votes %q", votes)
			}
		},
		"and leaves the evidence if it fails": func(t *testing.T, p *predicting) {
			restore := backUp(t, p.admin)
			held := longRequest("b")
			mustAcquire(t, p, held)
			if _, err := p.other.Inspect(t.Context(), held); err != nil {
				t.Fatal(err)
			}
			mustRelease(t, p, held)
			restore()
			p.requests.Store(0)
			p.intercept = func(*http.Request) (*http.Response, error) {
				if p.requests.Load() > 1 {
					return failure(http.StatusForbidden), nil
				}
				return nil, nil
			}
			p.wantRejection(t, "a", quorum.OutcomeUndelivered)
			_, err := p.other.Acquire(t.Context(), longRequest("b"))
			wantOutcome(t, err, quorum.OutcomeQuarantined)
		},
	})
}
