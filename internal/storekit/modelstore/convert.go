package modelstore

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// check rejects invalid and unsupported requests before they reach the backend.
func (s *Store) check(v request.Verb, r *quorum.Request) error {
	err := request.Validate(v, r, &s.limits)
	needsQueue := v == request.Acquire && request.Queued(r)
	if err == nil && needsQueue && !s.limits.Queues {
		err = fmt.Errorf("%w: the store has no wait queue (wait mode %v)", quorum.ErrUnsupported, r.Wait)
	}
	if err != nil {
		return s.rejected(err)
	}
	return nil
}

// rejected returns the error for a request that had no effect and never will.
func (s *Store) rejected(err error) error {
	return quorum.Undelivered(fmt.Errorf("store %s: %w", s.name, err))
}

// Request converts a request for the model.
func Request(verb core.Verb, r *quorum.Request) core.Request {
	return core.Request{
		Verb:   verb,
		Kind:   core.Kind(r.Kind),
		Mode:   core.Mode(r.Mode),
		Order:  core.Order(r.Order),
		Entomb: r.Entomb,
		Owner:  core.Owner{ID: core.ID(r.Owner.ID), Attempt: r.Owner.Attempt},
		Key:    r.Key,
		Label:  r.Label,
		TTL:    r.TTL,
		Floor:  r.Floor,
		Limit:  r.Limit,
		MaxTTL: r.MaxTTL,
		Set:    uint64(r.Set),
		Wait:   core.WaitKind(r.Wait),
		Ticket: r.Ticket,
		Keep:   r.Keep,
		Claim:  r.Claim,
	}
}

// wake converts a model notification to the public type. It identifies the owner by a digest,
// because the ID would allow impersonation.
func wake(w core.Wake) quorum.Wake {
	to := quorum.Wake{Kind: quorum.WakeKind(w.Kind), Counter: w.Counter, After: w.After}
	if w.Kind == core.WakeTurn || w.Kind == core.WakeNext {
		to.Owner = quorum.Owner{ID: quorum.OwnerID(w.Owner.ID)}.Digest()
	}
	return to
}

// Grant converts a model response to a grant from the given server.
func Grant(a *core.Response, server string) quorum.Grant {
	return quorum.Grant{
		Token:    a.Token,
		TTL:      a.TTL,
		Mode:     quorum.Mode(a.Mode),
		Readers:  a.Readers,
		Previous: quorum.Previous(a.Previous),
		Server:   server,
		Ticket:   a.Ticket,
	}
}

// Holder converts a vote of the model. left is the time until it expires.
func Holder(v model.Vote, left time.Duration) quorum.Holder {
	return quorum.Holder{
		Owner: quorum.Owner{ID: quorum.OwnerID(v.Owner.ID)}.Digest(),
		Label: v.Label,
		Mode:  quorum.Mode(v.Mode),
		Token: v.Token,
		Since: time.UnixMicro(int64(v.Since)),
		Left:  left,
	}
}

// SetsOf converts at most two fingerprints for the model.
func SetsOf(fingerprints []quorum.Fingerprint) core.Fingerprints {
	var raw [2]uint64
	for i, p := range fingerprints {
		raw[i] = uint64(p)
	}
	return core.FingerprintsOf(raw[:len(fingerprints)]...)
}

// Served is the inverse of SetsOf.
func Served(sets core.Fingerprints) []quorum.Fingerprint {
	out := make([]quorum.Fingerprint, sets.Len())
	for i := range out {
		out[i] = quorum.Fingerprint(sets.All()[i])
	}
	return out
}

// Refusal converts a model response to an error, which is nil if the request was granted.
func Refusal(a *core.Response, server string) error {
	switch a.Outcome {
	case core.Granted:
		return nil
	case core.Undelivered:
		return quorum.Undelivered(fmt.Errorf("%w: %s", quorum.ErrInvalidOption, a.Reason))
	}
	rejection := &quorum.RefusedError{
		Outcome: quorum.Outcome(a.Outcome),
		Label:   a.Label,
		Left:    a.Left,
		Counter: a.Token,
		Readers: a.Readers,
		Clean:   a.Clean,
		Forced:  a.Forced,
		Server:  server,
		Ticket:  a.Ticket,
		Rank:    a.Rank,
		Reason:  a.Reason,
	}
	core.AttachSets(rejection, a.Sets)
	return rejection
}

// grant converts a model response to a grant.
func (s *Store) grant(a core.Response) quorum.Grant {
	if !s.limits.Queues {
		a.Ticket = 0
	}
	return Grant(&a, s.server)
}

// rejection converts a model response to an error, which is nil if the request was granted.
func (s *Store) rejection(a core.Response) error {
	if a.Outcome == core.Undelivered {
		return s.rejected(fmt.Errorf("%w: %s", quorum.ErrInvalidOption, a.Reason))
	}
	if !s.limits.Queues {
		a.Ticket = 0
	}
	if s.limits.Doubles { // a duplicate of the request may still arrive and leave state behind
		a.Clean = false
	}
	return Refusal(&a, s.server)
}
