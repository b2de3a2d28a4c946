package status

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// RecordReader is the part of a store that reports its quarantine.
type RecordReader interface {
	fanout.Store
	HasRecord() bool // it supports ReadStep
	HasSets() bool   // it supports ReadSets
	ReadStep(ctx context.Context, r core.Request) (core.Response, error)
	ReadSets(ctx context.Context, r core.Request) (core.Response, error)
}

// ReadQuarantines sets the remaining time of each quarantined store in states. It marks the stores
// whose record could not be read as failed, and returns their errors by leaf.
func (e Evaluator) ReadQuarantines(ctx context.Context, r core.Request, store func(leaf int) RecordReader, states []Store) map[int]error {
	inUse := false
	var leaves []int
	var stores []RecordReader
	for i, s := range states {
		if s.Quarantine {
			leaves, stores = append(leaves, i), append(stores, store(i))
		}
		inUse = inUse || (!s.Failed && !s.Quarantine)
	}
	replies := fanout.All(ctx, r.Limit, stores, func(ctx context.Context, s RecordReader) (core.Response, error) {
		return e.readQuarantine(ctx, r, s, inUse)
	})
	errs, overdue := map[int]error{}, map[int]time.Duration{}
	for n, reply := range replies {
		i, a := leaves[n], reply.Value
		states[i].Quarantine, states[i].QuarantineLeft = a.Step.Quarantine != "", a.Left
		if reply.Err != nil {
			states[i], errs[i] = Store{Failed: true, Mismatch: stores[n].Outcome(reply.Err) == core.Mismatch}, reply.Err
		} else if states[i].Quarantine && a.Left == 0 {
			overdue[i] = a.Step.Overdue
		}
	}
	e.addStuckTime(states, overdue)
	e.skipUnused(states)
	return errs
}

// readQuarantine reads the record of a quarantined store. ReadStep would bind an empty store to
// this set, which may be misconfigured. So unless another store shows that the set is in use, an
// empty store is left alone and its quarantine starts with the first acquisition.
func (e Evaluator) readQuarantine(ctx context.Context, r core.Request, s RecordReader, inUse bool) (core.Response, error) {
	unknown := core.Response{Step: core.StepReading{Quarantine: "not begun"}, Left: e.MaxTTL}
	if s.HasSets() && !inUse {
		if a, err := s.ReadSets(ctx, r); err != nil || a.Sets.IsEmpty() {
			return unknown, err
		}
	}
	if s.HasRecord() {
		return s.ReadStep(ctx, r)
	}
	return unknown, nil
}

// addStuckTime accounts for elapsed quarantines that cannot end yet: either an unresponsive store
// may have issued higher tokens, or a store has a configuration mismatch and the voting stores form no quorum;
// see [core.Recovery]. overdue holds the time since each quarantine elapsed.
func (e Evaluator) addStuckTime(states []Store, overdue map[int]time.Duration) {
	if e.Set.Nested() {
		return // each nested set has a separate rule
	}
	var voting, failed core.Mask
	others := false
	for i, s := range states {
		others = others || s.Mismatch
		switch {
		case s.Failed:
			failed = failed.With(i)
		case !s.Quarantine:
			voting = voting.With(i)
		}
	}
	if others && !e.Set.Rule.Met(voting) {
		for i := range overdue {
			states[i].QuarantineLeft = e.MaxTTL // at least
		}
		return
	}
	if e.Set.Rule.Met(voting) || !e.Set.Rule.Met(voting|failed) {
		return
	}
	for i, since := range overdue {
		states[i].QuarantineLeft = max(e.MaxTTL-since, 0)
	}
}

// skipUnused sets the remaining time to 0 if the stores were never used, so that the next
// acquisition ends their quarantines; see [core.Recovery].
func (e Evaluator) skipUnused(states []Store) {
	if !e.TrustsUnused || e.Set.Nested() {
		return
	}
	var unused core.Mask
	for i, s := range states {
		switch {
		case s.Mismatch:
			return // clients of the other set may also have used the remaining stores
		case s.Failed: // it provides no evidence
		case s.Unused:
			unused = unused.With(i)
		default:
			return // it may have granted votes
		}
	}
	for i := range states {
		if e.Set.Rule.Met(unused) && unused.Has(i) {
			states[i].QuarantineLeft = 0
		}
	}
}

// QuarantinesMayEnd reports whether an inspection should end an elapsed quarantine, which is necessary
// before the store's values can be restored. A set that was never used is left untouched.
func (e Evaluator) QuarantinesMayEnd(states []Store) bool {
	someVote := slices.ContainsFunc(states, func(s Store) bool { return !s.Failed && !s.Quarantine })
	mayEnd := func(s Store) bool {
		elapsed := s.Quarantine && s.QuarantineLeft == 0
		return elapsed && (someVote || !s.Unused)
	}
	return slices.ContainsFunc(states, mayEnd) && e.Set.IsQuorum(func(i int) bool { return !states[i].Failed })
}

// CountQuarantined returns the number of quarantined stores.
func CountQuarantined(states []Store) (n int) {
	for _, s := range states {
		if s.Quarantine {
			n++
		}
	}
	return n
}
