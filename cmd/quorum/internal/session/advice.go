package session

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/period"
	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/engine/lockvalue"
)

// advisedError is an error with a suggested next step.
type advisedError struct {
	error
	next string
}

// WithNextStep returns err with a suggestion, which is printed after it.
func WithNextStep(err error, next string) error { return &advisedError{err, next} }

func (e *advisedError) Unwrap() error { return e.error }

// Advice suggests a next step for an error that does not include one. It uses the votes in the
// error because events may arrive later.
func Advice(err error) string {
	if advised, ok := errors.AsType[*advisedError](err); ok {
		return advised.next
	}
	op, ok := errors.AsType[*quorum.OpError](err)
	hasVotes := ok && len(op.Votes) > 0
	switch code := exit.Code(err); {
	case code == exit.Outage && hasVotes && quarantineAdvice(op.Votes) != "":
		return quarantineAdvice(op.Votes)
	case code == exit.Outage:
		return "run quorum status to see the cause and remedy for each store"
	case errors.Is(err, lockvalue.ErrVolatile), errors.Is(err, period.ErrOffSchedule): // they name the remedies
	case op != nil && op.Op == "once" && errors.Is(err, quorum.ErrUnsupported):
		return "use stores that support lock values, or replace --once with --try -E 0 --min-hold 30s, choosing a duration longer than the clock skew"
	case errors.Is(err, quorum.ErrHeld):
		return "increase --wait, or use quorum force --token if the holder is stuck"
	case code == exit.Mismatch && (op == nil || hasVotes): // without votes, the mismatch is not about the stores
		return MismatchAdvice
	}
	return ""
}

const MismatchAdvice = "configure all clients with the same stores, store names (?name=) and --max-ttl (compare quorum config with a working client); " +
	"to change the stores or to complete such a change, configure both sets and run quorum change apply; " +
	"to share servers with an unrelated service, add a different ?prefix= to the DSNs " +
	"(?schema= for PostgreSQL, ?table= for MySQL, ?collection= for MongoDB, another table for DynamoDB)"

const newSetAdvice = "all stores are quarantined: for a new deployment, see " + display.InitPage + "; " +
	"if they restarted or lost their data, they rejoin --max-ttl after the first attempt to acquire a lock"

const restartAdvice = "the stores were in use and have restarted, failed over or been restored; " +
	"they rejoin automatically when their quarantine ends, and need no initialization"

// votesOf returns the votes that stores would cast for a free lock.
func votesOf(stores []quorum.StoreStatus) []quorum.Vote {
	votes := make([]quorum.Vote, len(stores))
	for i, store := range stores {
		votes[i].Outcome = quorum.OutcomeOf(store.Err)
		if store.State.QuarantineLeft > 0 {
			votes[i].Outcome = quorum.OutcomeQuarantined
		}
	}
	return votes
}

// undecided reports whether a store's response was not needed, so that its state is unknown.
func undecided(v quorum.Vote) bool {
	return v.Outcome == quorum.OutcomeNotAsked || isAbandonedCall(v.Err)
}

// quarantineAdvice returns advice about quarantined stores, or "" if there are none. It mentions
// a new deployment only if no store can have been used.
func quarantineAdvice(votes []quorum.Vote) string {
	quarantined, failed := 0, false
	for _, v := range votes {
		if v.Outcome == quorum.OutcomeQuarantined {
			quarantined++
		}
		noResponse := v.Outcome == quorum.OutcomeUnknown || v.Outcome == quorum.OutcomeUndelivered
		if noResponse && !undecided(v) {
			failed = true
		}
	}
	switch {
	case quarantined == 0:
		return ""
	case quarantined == len(votes):
		return newSetAdvice
	case failed:
		return "a restarted store rejoins automatically after --max-ttl if the unreachable stores recover, " +
			"or after twice that time if they do not; you can replace an unreachable store with a new server of the same name"
	}
	return "a restarted store rejoins automatically within --max-ttl"
}

// AdviseOnQuarantine is like quarantineAdvice, but queries the stores if they could be new.
func (s *Session) AdviseOnQuarantine(ctx context.Context, stores []quorum.StoreStatus) string {
	if next := quarantineAdvice(votesOf(stores)); next != newSetAdvice || !s.wasUsed(ctx) {
		return next
	}
	return restartAdvice
}

// AdviseOnVotes is like quarantineAdvice, but queries the stores if the votes do not rule out that they are new.
func (s *Session) AdviseOnVotes(ctx context.Context, votes []quorum.Vote) string {
	if mayAllBeQuarantined(votes) {
		return s.AdviseOnQuarantine(ctx, s.StoreStatuses(ctx))
	}
	return quarantineAdvice(votes)
}

// wasUsed reports whether the stores prove that they are not new. It first checks that each belongs
// to a set, because Used would add a new store to this one, which may be misconfigured.
func (s *Session) wasUsed(ctx context.Context) bool {
	limit := Scaled(time.Second, s.CallLimit)
	ctx, cancel := context.WithTimeout(ctx, 2*limit)
	defer cancel()
	for _, store := range s.Set.Store.Members() {
		member, ok := quorum.As[quorum.Membership](store)
		if !ok {
			return false
		}
		if sets, err := member.Serves(ctx, quorum.Request{MaxTTL: s.Set.MaxTTL, Limit: limit}); err != nil || len(sets) == 0 {
			return false
		}
	}
	used, _ := s.Set.Locker.Used(ctx) // fails only for a nil context
	return len(used) > 0
}

// WithAdvice adds the advice that the error alone does not reveal: about a configured membership change,
// and about a quarantine that may affect all stores. Other errors and nil are returned unchanged.
func (s *Session) WithAdvice(ctx context.Context, err error) error {
	if s.isDueToConfiguredChange(err) {
		return WithNextStep(err, "a membership change is configured; run quorum change to see the next step")
	}
	if op, ok := errors.AsType[*quorum.OpError](err); ok && errors.Is(err, quorum.ErrNoQuorum) {
		if next := s.AdviseOnVotes(ctx, op.Votes); next != "" {
			return WithNextStep(err, next)
		}
	}
	return err
}

// isDueToConfiguredChange reports whether the session has a new set of stores that can explain err.
func (s *Session) isDueToConfiguredChange(err error) bool {
	if s.NewSet == nil {
		return false
	}
	usesNewStores := s.Locker != s.Set.Locker
	return errors.Is(err, quorum.ErrMismatch) || (usesNewStores && errors.Is(err, quorum.ErrNoQuorum))
}

// mayAllBeQuarantined reports whether all stores are quarantined, or some are and the votes do not
// show the state of every other one.
func mayAllBeQuarantined(votes []quorum.Vote) bool {
	advice := quarantineAdvice(votes)
	return advice == newSetAdvice || (advice != "" && slices.ContainsFunc(votes, undecided))
}

// PrintError prints an error and the suggested next step on one line.
func PrintError(stderr io.Writer, err error) {
	if exitErr, ok := errors.AsType[*exit.Error](err); err == nil || (ok && exitErr.Err == nil) {
		return
	}
	if next := Advice(err); next != "" {
		layout.Message(stderr, "%v; %s", err, next)
	} else {
		layout.Message(stderr, "%v", err)
	}
}
