package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/fanout"
)

func TestTimeoutDoesNotHideEarlierStoreError(t *testing.T) {
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("connection refused")}
	var f storeErrors
	f.record("a", fmt.Errorf("load: %w", refused))
	f.record("a", fmt.Errorf("read: %w", context.DeadlineExceeded))
	got := f.Causes([]quorum.Vote{
		{Store: "a", Outcome: quorum.OutcomeUnknown, Err: context.DeadlineExceeded},
		{Store: "b", Outcome: quorum.OutcomeNotAsked},
		{Store: "c", Outcome: quorum.OutcomeGranted},
	})
	if want := "a: connection refused"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	got = f.Causes([]quorum.Vote{{Store: "d", Err: fanout.CallTimeout(0, true, nil)}, {Store: "a", Err: fanout.ErrPending}, {Store: "e", Err: refused}})
	if want := "d: timed out; a, e: connection refused"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	quarantined := func(left time.Duration) error {
		return &quorum.RefusedError{Outcome: quorum.OutcomeQuarantined, Left: left}
	}
	got = f.Causes([]quorum.Vote{{Store: "f", Err: quarantined(58647 * time.Millisecond)}, {Store: "g", Err: quarantined(58628 * time.Millisecond)}})
	if want := "f, g: quarantined for another 59s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	got = f.Causes([]quorum.Vote{{Store: "a", Outcome: quorum.OutcomeNotAsked}, {Store: "b", Err: errors.New("x"), Outcome: quorum.OutcomeUnknown}})
	if want := "a: connection refused; b: x"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCausesOmitAbandonedCalls(t *testing.T) {
	var f storeErrors
	got := f.Causes([]quorum.Vote{
		{Store: "a", Outcome: quorum.OutcomeUnknown, Err: fanout.ErrAbandoned},
		{Store: "b", Outcome: quorum.OutcomeUnknown, Err: errors.New("not waited for by the proxy")},
	})
	if want := "b: not waited for by the proxy"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Otherwise an old rejection would end a wait of quorum serve during a later outage.
func TestStoreErrorIsForgottenAfterAGrant(t *testing.T) {
	r, timeout := NewReporter(io.Discard), quorum.Vote{Store: "a", Err: context.DeadlineExceeded}
	r.Observe(quorum.Event{Kind: quorum.EventStoreFailed, Store: "a", Err: fs.ErrPermission})
	if err := r.errorOf(timeout); err != fs.ErrPermission {
		t.Errorf("before the grant: got %v, want the rejection", err)
	}
	r.Observe(quorum.Event{Kind: quorum.EventAcquired, Votes: []quorum.Vote{{Store: "a", Outcome: quorum.OutcomeGranted}}})
	if err := r.errorOf(timeout); err != timeout.Err {
		t.Errorf("after the grant: got %v, want the timeout", err)
	}
}

// A client that only renews its locks during a rotation gets no grant.
func TestStoreErrorIsForgottenAfterARecovery(t *testing.T) {
	r, timeout := NewReporter(io.Discard), quorum.Vote{Store: "a", Err: context.DeadlineExceeded}
	r.Observe(quorum.Event{Kind: quorum.EventStoreFailed, Store: "a", Err: fs.ErrPermission})
	r.Observe(quorum.Event{Kind: quorum.EventStoreRecovered, Store: "a"})
	if err := r.errorOf(timeout); err != timeout.Err {
		t.Errorf("got %v, want the timeout", err)
	}
}

func TestMismatchIsLeftToTheLocker(t *testing.T) {
	s := &Session{Reporter: NewReporter(io.Discard)} // a query of the stores would panic
	if s.CannotWork(t.Context(), []quorum.Vote{{Store: "a", Err: &quorum.RefusedError{Outcome: quorum.OutcomeMismatch}}}) {
		t.Error("a mismatch ends the wait, although the stores may be in a membership change")
	}
}
