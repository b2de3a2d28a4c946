package lockvalue

import (
	"context"
	"slices"
)

// A set that never had values looks like one that has lost them all, and should not report a loss. For example, A, B and
// C are restarted one by one, and their only clients are hourly cron jobs. B loses its data before any client has marked
// A as complete again, and C alone cannot prove that there were no values. A client that finds a store in quarantine
// therefore records whether the set has any. That only suppresses the report, and never makes a store complete.

// emptyCheck records whether the set had any values when a store was found in quarantine.
type emptyCheck struct {
	Server string `json:"server"` // a digest of Epoch.Server, because a restart can bring back an old record
	Empty  bool   `json:"empty,omitempty"`
}

// checked reports whether a store has an emptyCheck for the current run of its server.
func (v survey) checked(i int) bool {
	return v.responded(i) && v[i].record.Check.Server == digest(v[i].Server)
}

// missesNothing reports whether a store has every write that it acknowledged. An incomplete store
// acknowledges none, so that also holds if there were no values when it became incomplete.
func (v survey) missesNothing(i int) bool {
	return v.complete(i) || (v.checked(i) && v[i].record.Check.Empty)
}

// checkEmpty saves an [emptyCheck] in the quarantined stores that have none. If it fails, the only
// consequence is that a loss may be reported although there were no values.
func (s *Set) checkEmpty(ctx context.Context, states survey) {
	v := slices.Clone(states)
	unchecked := v.filter(func(i int) bool { return v.responded(i) && v[i].Quarantined && !v.checked(i) })
	if len(unchecked) == 0 || !s.covers(s.Quorum, v.missesNothing) {
		return
	}
	empty := s.listsNone(ctx, v, isUserKey)
	if empty && !s.covers(s.WriteQuorum(ctx), v.missesNothing) {
		return
	}
	v.each(unchecked, func(i int) error {
		_, err := updateRecord(ctx, s.Stores[i], func(rec *record) error {
			rec.Check = emptyCheck{Server: digest(v[i].Server), Empty: empty}
			return s.checkEpoch(ctx, i, v[i].Epoch)
		})
		return err
	})
}

// listsNone reports whether no voting store lists a key that matches. It marks the stores that fail in v.
func (s *Set) listsNone(ctx context.Context, v survey, matches func(key string) bool) bool {
	for r := (round{}); !r.last; {
		if r = s.listRound(ctx, v, v.filter(v.voting), r.next); slices.ContainsFunc(r.keys, matches) {
			return false
		}
	}
	return true
}

// completeNew completes the stores of a set that an operator has declared new, without waiting for an
// unavailable minority. It does nothing if a store has a value, which shows that the set was in use.
func (s *Set) completeNew(ctx context.Context) error {
	v := s.survey(ctx)
	responding := v.filter(v.responded)
	empty := s.listsNone(ctx, v, func(key string) bool { return key != RosterKey })
	allListed := len(v.filter(v.responded)) == len(responding)
	if !empty || !allListed || !s.Quorum(v.pending) || len(v.filter(v.complete)) > 0 {
		return ErrBlocked
	}
	r := &restoration{Set: s, states: v, targets: v.filter(v.pending), writers: s.WriteQuorum(ctx)}
	if err := r.finish(ctx, false); err != nil {
		return err
	}
	s.blocked.Store(false)
	return nil
}
