// Package modelstore builds a [quorum.Store] from the model, which makes all decisions, and a
// Backend, which stores the data. It serves stores that decide in the client process: in memory,
// on disk, and on servers that cannot run code.
package modelstore

import (
	"context"
	"fmt"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// All stores must apply the same locking rules, and a copy of them in each store would diverge. A backend therefore
// only loads and saves state. For example, the file store's Update reads a key's file and calls a function from this
// package, which lets the model add a vote. The backend writes the changed state, and this package converts the
// model's response to a grant.

// Backend stores a store's record and a KeyState for each key.
//
// After an error the outcome is unknown, unless the error is wrapped by quorum.Undelivered, which
// means that nothing was or will be written. Every wait must end when ctx is canceled.
type Backend interface {
	// Update calls f with the record and the key's state, and atomically writes f's changes. When
	// it returns, the result is as durable as the backend can make it. An unused key has the zero
	// KeyState. If key is empty, the call concerns only the record and state is nil. f must not retain
	// either pointer. After a conflict, Update may call f again with fresh data; only the last
	// call takes effect.
	Update(ctx context.Context, key string, f func(rec *model.Record, state *model.KeyState, now model.Time)) error
	// View is like Update but discards f's changes.
	View(ctx context.Context, key string, f func(rec *model.Record, state *model.KeyState, now model.Time)) error
}

// Applier is implemented by backends that cannot fail, block or be opened under another name. Apply replaces
// Update, whose callback moves every request and response to the heap.
type Applier interface {
	// Apply atomically runs [model.ApplyWithWakes] on the stored data.
	Apply(req core.Request) (core.Response, []core.Wake)
}

// Notifier is implemented by backends that notify a key's watchers. Tell is called after the change
// has been written.
type Notifier interface {
	Tell(key string, wakes []quorum.Wake)
}

// Ticketer is implemented by backends that let a new waiter keep its place when Update decides again
// after a conflict.
type Ticketer interface {
	// Ticket returns the ticket for the current decision, or 0 to leave the choice to the model.
	Ticket() int64
}

// Store is a [quorum.Store] that applies the model to data in a Backend.
type Store struct {
	name    string
	server  string
	limits  quorum.Limits
	backend Backend
}

var (
	_ quorum.Store      = (*Store)(nil)
	_ quorum.HighWater  = (*Store)(nil)
	_ quorum.Inspector  = (*Store)(nil)
	_ quorum.Membership = (*Store)(nil)
)

// New returns a store. server identifies the backend's storage, so that two members that share it
// can be detected.
func New(name string, limits quorum.Limits, server string, b Backend) *Store {
	return &Store{name: name, server: server, limits: limits, backend: b}
}

// Name returns the name of the member.
func (s *Store) Name() string { return s.name }

// Limits returns the store's capabilities.
func (s *Store) Limits() quorum.Limits { return s.limits }

// Acquire implements [quorum.Store].
func (s *Store) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	return s.vote(ctx, core.Acquire, r)
}

// Extend implements [quorum.Store].
func (s *Store) Extend(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	return s.vote(ctx, core.Extend, r)
}

func (s *Store) vote(ctx context.Context, verb core.Verb, r quorum.Request) (quorum.Grant, error) {
	if err := s.check(request.Verb(verb.String()), &r); err != nil {
		return quorum.Grant{}, err
	}
	a, err := s.execute(ctx, Request(verb, &r))
	if err != nil {
		return quorum.Grant{}, err
	}
	return s.grant(a), nil
}

// Release implements [quorum.Store].
func (s *Store) Release(ctx context.Context, r quorum.Request) error {
	if err := s.check(request.Release, &r); err != nil {
		return err
	}
	_, err := s.execute(ctx, Request(core.Release, &r))
	return err
}

// ReadStep implements [quorum.HighWater]. It begins a quarantine if one is needed.
func (s *Store) ReadStep(ctx context.Context, r quorum.Request) (quorum.Step, error) {
	r.Key = ""
	a, err := s.execute(ctx, Request(core.ReadStep, &r))
	if err != nil {
		return quorum.Step{}, err
	}
	return quorum.Step{
		Step:       a.Step.Step,
		Base:       a.Step.Base,
		Quarantine: a.Step.Quarantine,
		Over:       a.Step.Over,
		Overdue:    a.Step.Overdue,
		Unused:     a.Step.Unused,
		Clock:      a.Step.Clock,
		Left:       a.Left,
		Server:     s.server,
	}, nil
}

// Raise implements [quorum.HighWater].
func (s *Store) Raise(ctx context.Context, r quorum.Request, o quorum.Raise) error {
	r.Key = ""
	req := Request(core.Raise, &r)
	req.Raise = core.RaiseRequest(o)
	_, err := s.execute(ctx, req)
	return err
}

// Inspect implements [quorum.Inspector].
func (s *Store) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	if err := s.check(request.Inspect, &r); err != nil {
		return quorum.State{}, err
	}
	ctx, cancel, err := s.bound(ctx, r.Limit)
	if err != nil {
		return quorum.State{}, err
	}
	defer cancel()
	state := quorum.State{Server: s.server}
	var mismatch error
	err = s.backend.View(ctx, r.Key, func(rec *model.Record, name *model.KeyState, now model.Time) {
		if !rec.Admits(uint64(r.Set)) {
			mismatch = s.rejection(core.Response{Outcome: core.Mismatch, Sets: rec.Sets(), Reason: "it serves " + rec.Sets().String()})
			return
		}
		state.Quarantine = rec.Standing != model.Voting
		state.Unused = rec.Standing == model.Unused || rec.Unused()
		for _, v := range name.Live(rec, r.MaxTTL, now) {
			state.Holders = append(state.Holders, Holder(v, v.Until.Sub(now)))
		}
		state.Counter = name.Counter
		AddWaiting(&state, name)
	})
	if err == nil {
		err = mismatch
	}
	if err != nil {
		return quorum.State{}, err
	}
	return state, nil
}

// AddWaiting adds the key's waiters and forcibly removed owners to state.
func AddWaiting(state *quorum.State, name *model.KeyState) {
	state.Waiting = len(name.Queue)
	if state.Waiting > 0 {
		state.WaitingSince = time.UnixMicro(name.Queue[0].Ticket)
	}
	if len(name.Forced) > 0 {
		state.Forced = map[string]string{}
	}
	for _, f := range name.Forced {
		state.Forced[quorum.Owner{ID: quorum.OwnerID(f.ID)}.Digest()] = f.Label
	}
}

// exchange holds a request and its response in a single allocation.
type exchange struct {
	member   string   // the store's name
	ticketer Ticketer // nil if the backend is none
	req      core.Request
	response core.Response
	wakes    []core.Wake
}

// execute applies a request, and returns an error unless it was granted.
func (s *Store) execute(ctx context.Context, req core.Request) (core.Response, error) {
	a, err := s.apply(ctx, req)
	if err == nil {
		err = s.rejection(a)
	}
	return a, err
}

func (s *Store) apply(ctx context.Context, req core.Request) (core.Response, error) {
	ctx, cancel, err := s.bound(ctx, req.Limit)
	if err != nil {
		return core.Response{}, err
	}
	defer cancel()
	if applier, ok := s.backend.(Applier); ok {
		response, wakes := applier.Apply(req)
		s.notify(req.Key, wakes)
		return response, nil
	}
	x := &exchange{member: s.name, req: req}
	x.ticketer, _ = s.backend.(Ticketer)
	if err := s.backend.Update(ctx, req.Key, x.apply); err != nil {
		return core.Response{}, err
	}
	s.notify(req.Key, x.wakes)
	return x.response, nil
}

func (s *Store) notify(key string, events []core.Wake) {
	if notifier, ok := s.backend.(Notifier); ok && len(events) > 0 {
		wakes := make([]quorum.Wake, len(events))
		for i, w := range events {
			wakes[i] = wake(w)
		}
		notifier.Tell(key, wakes)
	}
}

// apply runs the model, unless the record belongs to another member of the set. A directory
// that is opened under two names would otherwise have two votes.
func (x *exchange) apply(rec *model.Record, state *model.KeyState, now model.Time) {
	if rec.Member == "" {
		rec.Member = x.member
	}
	if rec.Member != x.member {
		x.response = core.Response{
			Outcome: core.Mismatch,
			Clean:   true, // the store has no state under this store name
			Reason:  fmt.Sprintf("the store was initialized with the name %q but opened as %q", rec.Member, x.member),
		}
		return
	}
	req := x.req
	lacksTicket := req.Wait.Queued() && req.Ticket == 0
	if x.ticketer != nil && lacksTicket && !state.HasWaiter(req.Owner.ID) {
		req.Ticket = x.ticketer.Ticket()
	}
	x.response, x.wakes = model.ApplyWithWakes(rec, state, req, now)
}

// bound applies the call timeout. An in-process store needs none, because it waits only for a mutex.
func (s *Store) bound(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc, error) {
	if err := ctx.Err(); err != nil {
		return ctx, nil, s.rejected(err)
	}
	if limit <= 0 || s.limits.Reach == quorum.ReachProcess {
		return ctx, func() {}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	return ctx, cancel, nil
}

// Serves implements [quorum.Membership].
func (s *Store) Serves(ctx context.Context, r quorum.Request) ([]quorum.Fingerprint, error) {
	r.Key = ""
	a, err := s.execute(ctx, Request(core.ReadSets, &r))
	if err != nil {
		return nil, err
	}
	return Served(a.Sets), nil
}

// Serve implements [quorum.Membership].
func (s *Store) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	r.Key = ""
	req := Request(core.Serve, &r)
	if len(from) > 2 || len(to) > 2 || len(to) == 0 {
		return s.rejected(fmt.Errorf("%w: cannot switch to %d quorum configurations from %d: a store must have one or two",
			quorum.ErrInvalidOption, len(to), len(from)))
	}
	req.Serve = &core.ServeRequest{From: SetsOf(from), To: SetsOf(to)}
	_, err := s.execute(ctx, req)
	return err
}
