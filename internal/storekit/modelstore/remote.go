package modelstore

import (
	"context"
	"encoding/hex"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// A call to a server takes several requests, and its error must say whether any of them may have had an effect. For
// example, an acquisition whose first read times out is undelivered and needs no release, but one whose write times
// out may have left a vote. [Call] tracks that, and applies one deadline to all requests.

// Remote holds what is common to stores that read from a server, apply the model and write the
// result back.
type Remote struct {
	Member request.Member
	Limits quorum.Limits
	// Explain adds a remedy to an error of the server's client, and reports whether the request
	// certainly had no effect.
	Explain func(error) (explained error, noEffect bool)
	// Identify looks up the server's identity. The first result without an error is cached.
	Identify func(context.Context) (string, error)

	identity Identity
}

// Wrap adds a remedy and the name of the store to an error. It returns nil if err is nil.
func (r *Remote) Wrap(v request.Verb, key string, err error) error {
	if err == nil {
		return nil
	}
	err, _ = r.Explain(err)
	return r.Member.Wrap(v, key, err)
}

// Unsent is like Wrap for a request that certainly had no effect.
func (r *Remote) Unsent(v request.Verb, key string, err error) error {
	return quorum.Undelivered(r.Wrap(v, key, err))
}

// Begin starts a call and its timeout. It clears the key of a request that concerns only the record.
func (r *Remote) Begin(v request.Verb, req *quorum.Request) Call {
	c := Call{Verb: v, Request: req, remote: r}
	if v.OfRecord() {
		req.Key = ""
	}
	if req.Limit > 0 {
		c.deadline = time.Now().Add(req.Limit)
	}
	return c
}

// Call is the state of one request to a [Remote].
type Call struct {
	Verb          request.Verb
	Request       *quorum.Request
	Race          Race
	MayHaveEffect bool // part of the call may have taken effect, even if the call fails

	remote   *Remote
	deadline time.Time // zero if the request has no timeout
}

// Decider returns the store that executes the call on b. It first looks up the server's identity,
// unless the request is invalid and must be rejected without any I/O.
func (c *Call) Decider(ctx context.Context, b Backend) *Store {
	r, server := c.remote, ""
	if c.Verb.OfRecord() || request.Validate(c.Verb, c.Request, &r.Limits) == nil {
		var err error
		if server, err = r.identity.Get(ctx, c.Request.Limit, r.Identify); err != nil {
			return c.Reject(err)
		}
	}
	return New(r.Member.Name, r.Limits, server, b)
}

// Reject returns a store that fails the call with err, without sending anything.
func (c *Call) Reject(err error) *Store {
	return New(c.remote.Member.Name, c.remote.Limits, "", Failed(c.Fail(err)))
}

// Bound applies the request's deadline, which also covers the lookup of the server's identity.
func (c *Call) Bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.deadline.IsZero() {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, c.deadline)
}

// Fail returns the error of a call that could not complete. The call counts as undelivered unless
// MayHaveEffect is set.
func (c *Call) Fail(err error) error {
	err = c.remote.Wrap(c.Verb, c.Request.Key, c.Race.Explain(err))
	if c.MayHaveEffect {
		return err
	}
	return quorum.Undelivered(err)
}

// FollowClock returns the time at which the model decides, and advances the record's high-water
// mark. The server exposes no clock, so the mark follows the clients' clocks and never decreases.
// stored reports whether the record exists on the server.
func (c *Call) FollowClock(rec *model.Record, stored bool, wall time.Time) (model.Time, error) {
	now, ok := rec.Follow(model.Time(wall.UnixMicro()), stored, c.Verb != request.Release)
	if !ok {
		return 0, fmt.Errorf("%w: the clock of this machine reads %v", quorum.ErrInvalidOption, wall)
	}
	return now, nil
}

// Failed returns a Backend whose methods all return err. It represents a call that failed before
// sending a request.
func Failed(err error) Backend { return failed{err} }

type failed struct{ err error }

type decision = func(rec *model.Record, state *model.KeyState, now model.Time)

func (f failed) Update(context.Context, string, decision) error { return f.err }
func (f failed) View(context.Context, string, decision) error   { return f.err }

// Identity caches the identity of a store's server. The zero value is ready to use.
type Identity struct{ known atomic.Pointer[string] }

// Get returns the identity. If none is cached, it calls lookUp with the timeout limit.
func (i *Identity) Get(ctx context.Context, limit time.Duration, lookUp func(context.Context) (string, error)) (string, error) {
	if id := i.known.Load(); id != nil {
		return *id, nil
	}
	if err := ctx.Err(); err != nil {
		return "", err
	}
	ctx, cancel := request.Bound(ctx, limit)
	defer cancel()
	id, err := lookUp(ctx)
	if err != nil {
		return "", err
	}
	i.known.Store(&id)
	return id, nil
}

// HexID returns an owner's ID in its stored form.
func HexID(id core.ID) string { return hex.EncodeToString(id[:]) }

// ParseID is the inverse of HexID.
func ParseID(text string) (id core.ID) {
	_, _ = hex.Decode(id[:], []byte(text[:min(len(text), 2*len(id))]))
	return id
}

// IsID reports whether text has the format that HexID produces.
func IsID(text string) bool { return HexID(ParseID(text)) == text }

// Sets returns the fingerprints of the sets that a record serves, as strings.
func Sets(rec *model.Record) (values []string) {
	for _, set := range rec.Serves[:rec.Serving] {
		values = append(values, quorum.Fingerprint(set).String())
	}
	return values
}

// SetSets makes a record serve the sets that Sets listed.
func SetSets(rec *model.Record, values []string) {
	for i, text := range values[:min(len(values), len(rec.Serves))] {
		rec.Serves[i], _ = strconv.ParseUint(text, 16, 64)
		rec.Serving++
	}
}
