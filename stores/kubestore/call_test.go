package kubestore_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// TestTwentyClientsRace repeatedly requests one lock from twenty concurrent clients. One must win,
// and the others must see contention rather than a write conflict.
func TestTwentyClientsRace(t *testing.T) {
	s, node := fresh(t)
	kubeconfig := node.Kubeconfig(node.Admin)
	clients := []*kubestore.Store{s}
	for range 19 {
		clients = append(clients, open(t, kubeconfig))
	}
	last := int64(0)
	for round := range 4 {
		owners := make([]quorum.Request, len(clients))
		grants := make([]quorum.Grant, len(clients))
		errs := make([]error, len(clients))
		var all sync.WaitGroup
		for i, s := range clients {
			owners[i] = voteRequest("k", owner())
			all.Go(func() { grants[i], errs[i] = s.Acquire(t.Context(), owners[i]) })
		}
		all.Wait()
		won := 0
		for i, err := range errs {
			if !errors.Is(err, quorum.ErrHeld) && err != nil {
				t.Errorf("round %d, client %d: %v, want ErrHeld", round, i, err)
			}
			if err != nil {
				continue
			}
			if won++; grants[i].Token <= last {
				t.Errorf("round %d: token %d after %d", round, grants[i].Token, last)
			}
			last = grants[i].Token
			mustRelease(t, clients[(i+1)%len(clients)], owners[i])
		}
		if won != 1 {
			t.Errorf("round %d: %d clients won, want 1", round, won)
		}
	}
}

// TestRecordChangesBeforeLockIsWritten changes the record between a decision and the write of
// the lock's Lease. The new record must determine the outcome, although the server cannot update
// two Leases atomically.
func TestRecordChangesBeforeLockIsWritten(t *testing.T) {
	for name, c := range map[string]struct {
		change func(t *testing.T, other *kubestore.Store) error
		want   quorum.Outcome
	}{
		"quarantine starts": {func(t *testing.T, other *kubestore.Store) error {
			return other.Raise(t.Context(), voteRequest("", quorum.Owner{}), quorum.Raise{Forgotten: true})
		}, quorum.OutcomeQuarantined},
		"configuration changes": {func(t *testing.T, other *kubestore.Store) error {
			return other.Serve(t.Context(), voteRequest("", quorum.Owner{}), []quorum.Fingerprint{0xfeed}, []quorum.Fingerprint{0xbeef})
		}, quorum.OutcomeMismatch},
	} {
		t.Run(name, func(t *testing.T) {
			s, node := fresh(t)
			other := open(t, node.Kubeconfig(node.Admin))
			used := voteRequest("k", owner())
			mustAcquire(t, s, used)
			mustRelease(t, s, used)
			var err error
			s.AfterDecision(sync.OnceFunc(func() { err = c.change(t, other) }))
			_, refused := s.Acquire(t.Context(), voteRequest("k", owner()))
			if err != nil {
				t.Fatal(err)
			}
			wantOutcome(t, refused, c.want)
		})
	}
}

// delayed is a transport that withholds writes of Leases while hold is set, until the test sends
// them. While twice is set, it duplicates them.
type delayed struct {
	http.RoundTripper
	mu        sync.Mutex
	hold      bool
	duplicate bool
	cancel    func() // ends the call whose write is withheld
	kept      []func() (*http.Response, error)
}

func (l *delayed) RoundTrip(r *http.Request) (*http.Response, error) {
	l.mu.Lock()
	hold, duplicate := l.hold, l.duplicate
	l.mu.Unlock()
	if r.Method != http.MethodPut || !hold && !duplicate {
		return l.RoundTripper.RoundTrip(r)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	send := func() (*http.Response, error) {
		again := r.Clone(context.WithoutCancel(r.Context()))
		again.Body = io.NopCloser(bytes.NewReader(body))
		return l.RoundTripper.RoundTrip(again)
	}
	if hold {
		l.mu.Lock()
		l.kept = append(l.kept, send)
		l.mu.Unlock()
		l.cancel()
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	first, err := send()
	if err == nil {
		if second, err := send(); err == nil {
			_ = second.Body.Close()
		}
	}
	return first, err
}

// TestDelayedAndDuplicateWritesHaveNoEffect checks that delayed and duplicated writes are rejected,
// because the Lease has changed.
func TestDelayedAndDuplicateWritesHaveNoEffect(t *testing.T) {
	node := testserver.Leases(t)
	transport := &delayed{}
	s := store(t, client(t, node, func(rt http.RoundTripper) http.RoundTripper { transport.RoundTripper = rt; return transport }))
	declareNew(t, s)
	used := voteRequest("k", owner())
	token := mustAcquire(t, s, used).Token
	mustRelease(t, s, used)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	transport.hold, transport.cancel = true, cancel
	a := voteRequest("k", owner())
	_, err := s.Acquire(ctx, a)
	wantOutcome(t, err, quorum.OutcomeUnknown)
	transport.mu.Lock()
	transport.hold = false
	transport.mu.Unlock()
	a.Entomb = true
	wantOutcome(t, s.Release(t.Context(), a), quorum.OutcomeNotHeld)
	if len(transport.kept) != 1 {
		t.Fatalf("%d writes were delayed, want 1", len(transport.kept))
	}
	reply, err := transport.kept[0]()
	if err != nil {
		t.Fatal(err)
	}
	_ = reply.Body.Close()
	if reply.StatusCode != http.StatusConflict {
		t.Errorf("the delayed write got status %s, want a conflict", reply.Status)
	}

	transport.duplicate = true
	for n := range int64(3) {
		a := voteRequest("k", owner())
		if g := mustAcquire(t, s, a); g.Token != token+1+n {
			t.Errorf("token %d, want %d", g.Token, token+1+n)
		}
		mustRelease(t, s, a)
		wantOutcome(t, s.Release(t.Context(), a), quorum.OutcomeNotHeld)
	}
}
