package recovery

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file lets an operator start a new set of stores without waiting. An empty store looks like one that has lost its
// data, so it stays in quarantine and does not vote for MaxTTL. For example, quorum init surveys three new servers, finds
// that none shows any earlier use, and ends their quarantines. A record is a store's own state, including its quarantine,
// and a leaf is a store at any depth of nested sets. A step is the high-water mark of the fencing tokens in a record.

// Survey summarizes the stores' records.
type Survey struct {
	Records     []Record // by leaf
	Used        []string // stores that show that the set was used
	Quarantined bool     // some store is in quarantine
	Unreachable bool     // some store did not respond
	Mismatch    bool     // some store has a configuration mismatch
}

// Record is the state of one store. Its Outcome is [core.Granted] if the store votes.
type Record struct {
	Outcome core.Outcome
	Left    time.Duration // of the quarantine
	Err     error         // why the record could not be read
}

// IsNew reports whether it is safe to initialize all stores.
func (s *Survey) IsNew() bool { return s.LooksNew() && !s.Unreachable }

// LooksNew reports whether the stores that have responded look like those of a new set.
func (s *Survey) LooksNew() bool { return s.Quarantined && len(s.Used) == 0 }

// slowRequest returns a request with the timeout SlowLimit.
func (c *Client) slowRequest() core.Request {
	r := c.Request
	r.Limit = c.SlowLimit
	return r
}

// Survey reads every store's record. It uses SlowLimit rather than the call timeout, so that it
// does not miss a slow store that has data.
func (c *Client) Survey(ctx context.Context) *Survey {
	replies := fanout.All(ctx, c.SlowLimit, c.Stores, func(ctx context.Context, m Store) (core.Response, error) {
		return m.ReadStep(ctx, c.slowRequest())
	})
	s := &Survey{Records: make([]Record, len(c.Stores))}
	for i, reply := range replies {
		store, step := c.Stores[i], reply.Value.Step
		r := Record{Outcome: store.Outcome(reply.Err), Err: reply.Err}
		var used bool
		switch {
		case r.Outcome == core.Mismatch:
			s.Mismatch, used = true, true
		case r.Err != nil:
			s.Unreachable = true
		case step.Quarantine != "":
			r.Outcome, r.Left = core.Quarantined, reply.Value.Left
			s.Quarantined = true
			used = step.Step > 0 // the step of a lost record is 0
		default:
			// A store that votes has been initialized before. The exception is a store that keeps no
			// record, because it is never in quarantine.
			used = store.Traits().HasRecord
		}
		s.Records[i] = r
		if used {
			s.Used = append(s.Used, store.Name())
		}
	}
	return s
}

// PrepareInit reads the stores and returns a function that ends the quarantine of one of them
// immediately. They all resume from one ceiling, above the clocks and the tokens of every store
// that responded. They therefore agree on the first token of a new key, which spares its
// acquisition a second round trip.
func (c *Client) PrepareInit(ctx context.Context) func(context.Context, Store) error {
	request := c.slowRequest()
	reader := CeilingReader{Request: request, ScanLimit: core.ScanLimit, Report: c.Report}
	records := map[string]fanout.Reply[core.Response]{}
	var ceiling int64
	for i, r := range reader.readAll(ctx, c.Stores) {
		records[c.Stores[i].Name()], ceiling = r, max(ceiling, r.Value.Step.DistinctBound())
	}
	return func(ctx context.Context, s Store) error {
		step, err := records[s.Name()].Value.Step, records[s.Name()].Err
		if err != nil || step.Quarantine == "" {
			return err
		}
		order := core.RaiseRequest{Quarantine: step.Quarantine, Step: step.Step, Fresh: true} // Fresh: no lock was ever held, so do not wait
		if step.Clock > 0 {                                                                   // otherwise the store does not support ceilings
			order.Ceiling = ceiling
		}
		err = s.Raise(ctx, request, order)
		if s.Outcome(err) == core.NotHeld { // another client may have done the same meanwhile
			if a, again := s.ReadStep(ctx, request); again == nil && a.Step.Quarantine == "" {
				return nil
			}
		}
		return err
	}
}

// Quarantine puts a store in quarantine unless it already is.
func (c *Client) Quarantine(ctx context.Context, s Store) error {
	a, err := s.ReadStep(ctx, c.slowRequest())
	if err != nil || a.Step.Quarantine != "" {
		return err
	}
	return s.Raise(ctx, c.slowRequest(), core.StartQuarantine("")) // "": the store has no current quarantine
}

// Apply runs op concurrently for the named stores or, without names, for all that have a record.
// It returns an error, or nil, for each leaf.
func (c *Client) Apply(ctx context.Context, names []string, op func(context.Context, Store) error) (errs []error) {
	for _, r := range fanout.All(ctx, c.SlowLimit, c.Stores, func(ctx context.Context, s Store) (struct{}, error) {
		if slices.Contains(names, s.Name()) || (len(names) == 0 && s.Traits().HasRecord) {
			return struct{}{}, op(ctx, s)
		}
		return struct{}{}, nil
	}) {
		errs = append(errs, r.Err)
	}
	return errs
}
