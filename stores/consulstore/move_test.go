package consulstore_test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// delayedMove is a store that can hold back the transaction that moves a vote to a new session.
type delayedMove struct {
	*consulstore.Store
	held          failingServer // has the request that was held back
	timeOut       atomic.Pointer[context.CancelFunc]
	duringRenewal atomic.Pointer[func()] // runs once, before a session is renewed
	duringCreate  atomic.Pointer[func()] // runs once, before a session is created
}

func newDelayedMove(t *testing.T, node *testserver.ConsulNode, now time.Time) *delayedMove {
	d := &delayedMove{}
	d.Store = intercepted(t, node, d.intercept)
	d.SetWall(func() time.Time { return now }) // advancing the high-water mark would be another write
	return d
}

func (d *delayedMove) intercept(r *http.Request) (*http.Response, error) {
	for path, hook := range map[string]*atomic.Pointer[func()]{"/session/renew/": &d.duringRenewal, "/session/create": &d.duringCreate} {
		if strings.Contains(r.URL.Path, path) {
			if f := hook.Swap(nil); f != nil {
				(*f)()
			}
		}
	}
	timeOut := d.timeOut.Load()
	if timeOut == nil || r.Body == nil {
		return nil, nil
	}
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	if !bytes.Contains(body, []byte(`"Verb":"lock"`)) {
		return nil, nil
	}
	d.held.mu.Lock()
	defer d.held.mu.Unlock()
	d.held.url, d.held.body = r.URL.String(), body
	(*timeOut)()
	return nil, context.Canceled
}

// move sends an extension that times out when it moves the vote.
func (d *delayedMove) move(t *testing.T, r quorum.Request) {
	ctx, timeOut := context.WithCancel(t.Context())
	defer timeOut()
	d.timeOut.Store(&timeOut)
	defer d.timeOut.Store(nil)
	if _, err := d.Extend(ctx, r); quorum.OutcomeOf(err) != quorum.OutcomeUnknown {
		t.Errorf("Extend = %v, want an unknown outcome", err)
	}
}

// halfRequest returns a request whose TTL can be doubled.
func halfRequest(key string, mode quorum.Mode) quorum.Request {
	r := longRequest(key)
	r.Mode, r.TTL, r.Limit = mode, r.TTL/2, time.Minute
	return r
}

func doubleTTL(r quorum.Request) quorum.Request {
	r.TTL *= 2
	return r
}

// If the outcome of a move is unknown, later renewals keep only the old session alive, so the vote would
// end early if it moved after them.
func TestDelayedExtensionDoesNotShortenVote(t *testing.T) {
	t.Parallel()
	node, now := testserver.Consul(t), time.Now()
	declareNew(t, newDelayedMove(t, node, now).Store)
	// In each case d has acquired the vote. The result is the store that has held back a move.
	for name, run := range map[string]func(t *testing.T, d, other *delayedMove, r quorum.Request) *delayedMove{
		"overlapping renewal": func(t *testing.T, d, _ *delayedMove, r quorum.Request) *delayedMove {
			d.duringRenewal.Store(new(func() { d.move(t, doubleTTL(r)) }))
			mustExtend(t, d, r)
			mustExtend(t, d, r)
			return d
		},
		"renewals by another process": func(t *testing.T, d, other *delayedMove, r quorum.Request) *delayedMove {
			mustExtend(t, other, r) // Marshal does not wait for calls in flight
			d.move(t, doubleTTL(r))
			mustExtend(t, other, r)
			return d
		},
		"move to the same TTL by another process": func(t *testing.T, d, other *delayedMove, r quorum.Request) *delayedMove {
			other.move(t, r)
			mustExtend(t, d, r)
			return other
		},
		"renewal while the new session is created": func(t *testing.T, d, other *delayedMove, r quorum.Request) *delayedMove {
			spare := doubleTTL(halfRequest("spare", r.Mode)) // leaves a session that the move must not use
			mustAcquire(t, other, spare)
			mustRelease(t, other, spare)
			other.duringCreate.Store(new(func() { mustExtend(t, d, r) }))
			other.move(t, doubleTTL(r))
			return other
		},
	} {
		for _, mode := range []quorum.Mode{quorum.ModeExclusive, quorum.ModeShared} {
			t.Run(name+"/"+mode.String(), func(t *testing.T) {
				d, r := newDelayedMove(t, node, now), halfRequest(name+mode.String(), mode)
				r.Floor = mustAcquire(t, d, r).Token
				if run(t, d, newDelayedMove(t, node, now), r).held.deliver(t) {
					t.Error("the vote has moved to a session that its last renewal did not extend")
				}
			})
		}
	}
}

func TestRenewalsOfReadersWriteNothingAfterAMove(t *testing.T) {
	t.Parallel()
	node, now := testserver.Consul(t), time.Now()
	c, requests := countedClient(t, node.Addr)
	s := store(t, c)
	s.SetWall(func() time.Time { return now })
	declareNew(t, s)
	readers := []quorum.Request{halfRequest("k", quorum.ModeShared), halfRequest("k", quorum.ModeShared)}
	for _, r := range readers {
		mustAcquire(t, s, r)
	}
	for _, want := range []int64{4, 2} { // a move, and then a session renewal with a concurrent read
		for _, r := range readers {
			before := requests.n.Load()
			mustExtend(t, s, doubleTTL(r))
			if got := requests.n.Load() - before; got != want {
				t.Errorf("Extend took %d requests, want %d", got, want)
			}
		}
	}
}
