package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/engine/display"
)

// storeErrors keeps the last informative error of each store. The attempt being reported may have
// skipped a store or timed out, in which case only an earlier attempt reveals the cause.
type storeErrors struct {
	mu   sync.Mutex
	last map[string]error
}

func (s *storeErrors) record(store string, err error) {
	if err == nil || isTimeout(err) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.last = make(map[string]error)
	}
	s.last[store] = err
}

// isTimeout reports whether err is a timeout with no more specific cause.
func isTimeout(err error) bool {
	if _, ok := errors.AsType[*net.OpError](err); ok {
		return false
	}
	limit, timedOut := view.TimeLimit(err)
	bareTimeout := timedOut && limit == 0 && errors.Unwrap(err) == nil // it names neither a limit nor a cause
	if bareTimeout || isAbandonedCall(err) {
		return true
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// isAbandonedCall reports whether a call was abandoned because other stores decided the outcome.
func isAbandonedCall(err error) bool {
	var abandoned interface{ Abandoned() }
	return errors.As(err, &abandoned)
}

// Causes lists the stores that did not grant a vote, grouped by cause. It omits stores whose
// response was not needed.
func (s *storeErrors) Causes(votes []quorum.Vote) string {
	var causes []string
	stores := map[string][]string{}
	needed := slices.DeleteFunc(slices.Clone(votes), func(v quorum.Vote) bool {
		notAsked := v.Err == nil && v.Outcome == quorum.OutcomeNotAsked
		abandoned := notAsked || isAbandonedCall(v.Err)
		return v.Outcome == quorum.OutcomeGranted || (abandoned && s.lastOf(v.Store) == nil)
	})
	if len(needed) == 0 {
		needed = votes
	}
	for _, v := range needed {
		cause := s.cause(v)
		if stores[cause] == nil {
			causes = append(causes, cause)
		}
		stores[cause] = append(stores[cause], v.Store)
	}
	for i, cause := range causes {
		causes[i] = strings.Join(stores[cause], ", ") + ": " + cause
	}
	return strings.Join(causes, "; ")
}

func (s *storeErrors) lastOf(store string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last[store]
}

// DuplicateCause replaces the library's long advice about a duplicate server, which is printed only once.
const DuplicateCause = "does not vote, because it is the same server as another store"

// errorOf returns the error of a vote or, if that reveals nothing, the store's last informative one since it granted a vote.
func (s *storeErrors) errorOf(v quorum.Vote) error {
	s.record(v.Store, v.Err)
	s.forgetGranted(v)
	return cmp.Or(s.lastOf(v.Store), v.Err)
}

// forgetGranted discards the errors of the stores that have granted their votes.
func (s *storeErrors) forgetGranted(votes ...quorum.Vote) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range votes {
		if v.Outcome == quorum.OutcomeGranted {
			delete(s.last, v.Store)
		}
	}
}

func (s *storeErrors) cause(v quorum.Vote) string {
	err := s.errorOf(v)
	if err == nil {
		return v.Outcome.String()
	}
	if quorum.OutcomeOf(err) == quorum.OutcomeTwin {
		return DuplicateCause
	}
	scheme, _, _ := strings.Cut(v.Store, "://")
	if _, timedOut := view.TimeLimit(err); (timedOut || isTimeout(err)) && slices.Contains(tlsSchemes, scheme) {
		return view.RootCause(v.Store, err) + " (is TLS enabled on the server?)" // a plaintext server ignores the handshake
	}
	return view.RootCause(v.Store, err)
}

var tlsSchemes = []string{"rediss", "valkeys", "etcds", "consuls"}

// displayError wraps a library error with a user-facing message.
type displayError struct {
	error
	text string
}

// WithText returns err with another message.
func WithText(err error, text string) error { return &displayError{err, text} }

func (e *displayError) Error() string { return e.text }

func (e *displayError) Unwrap() error { return e.error }

// WithCauses rewords an acquisition error to name the holder or the store failures. Unlike the
// library's message, it includes causes from earlier attempts. Other errors and nil are returned
// unchanged.
func (s *storeErrors) WithCauses(err error) error {
	op, ok := errors.AsType[*quorum.OpError](err)
	if !ok || len(op.Votes) == 0 {
		return err
	}
	prefix := fmt.Sprintf("cannot lock %q", op.Key)
	if op.Op == "init" {
		prefix = "cannot initialize the stores"
	}
	if op.Op == "once" {
		prefix = fmt.Sprintf("cannot read the completed ticks of %q", op.Key)
	}
	switch {
	case errors.Is(err, quorum.ErrHeld):
		return WithText(op, fmt.Sprintf("%q is %s", op.Key, holderText(op)))
	case errors.Is(err, quorum.ErrMismatch):
		return WithText(op, prefix+": store configuration mismatch: "+s.Causes(op.Votes))
	case errors.Is(err, quorum.ErrNoQuorum):
		within := ""
		if op.Took > 0 { // zero means a single query of some stores
			within = " within " + view.Time(op.Took)
		}
		counts, duringChange := errors.AsType[display.Counts](op)
		if !duringChange {
			counts = display.Counts{{Granted: granted(op.Votes), Need: op.Need}}
		}
		return WithText(op, fmt.Sprintf("%s: quorum not reached%s (%v): %s", prefix, within, counts, s.Causes(op.Votes)))
	}
	return err
}

// LossText explains why a lock was lost.
func (s *storeErrors) LossText(key string, cause error) string {
	lost, op := (*quorum.LostError)(nil), (*quorum.OpError)(nil)
	switch {
	case !errors.As(cause, &lost):
		return fmt.Sprintf("%q: %v", key, cause)
	case lost.Reason == quorum.LostForced:
		return fmt.Sprintf("%q was forcibly acquired by %s", lost.Key, view.Printable(lost.By))
	case lost.Err == nil:
		return fmt.Sprintf("%q: %s", lost.Key, lost.Reason)
	case !errors.As(lost.Err, &op):
		return fmt.Sprintf("%q: %v", lost.Key, lost.Err)
	case slices.ContainsFunc(op.Votes, func(v quorum.Vote) bool { return v.Outcome == quorum.OutcomeMismatch }):
		return fmt.Sprintf("%q: the set of stores was changed by quorum change after this command started", lost.Key)
	}
	return fmt.Sprintf("%q could not be renewed: %s", lost.Key, s.Causes(op.Votes))
}

func granted(votes []quorum.Vote) (n int) {
	for _, v := range votes {
		if v.Outcome == quorum.OutcomeGranted {
			n++
		}
	}
	return n
}

// holderText describes the holder that the most stores reported.
func holderText(op *quorum.OpError) string {
	text, maxCount := "held by another client", 0
	count := map[string]int{}
	for _, v := range op.Votes {
		rejection, ok := errors.AsType[*quorum.RefusedError](v.Err)
		if !ok || rejection.Outcome != quorum.OutcomeContended || rejection.Label == "" {
			continue
		}
		count[rejection.Label]++
		if count[rejection.Label] > maxCount {
			text, maxCount = "held by "+view.Label(rejection.Label), count[rejection.Label]
		}
	}
	if op.Took >= time.Second {
		text += " (waited " + view.Time(op.Took) + ")"
	}
	return text
}
