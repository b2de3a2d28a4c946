package simulation

import (
	"testing"
	"time"
)

// beyondBudget returns an excuse if the faults that p has met in window together leave some set without
// a quorum. Availability is judged only within this budget. A nil p stands for all live processes.
func (s *simulation) beyondBudget(p *process, window span) *excuse {
	return s.outageOf(s.timeline.affected(p, window, unavailable|behind), window)
}

// beyondBudgetAtAnyStage is beyondBudget for an operation that a store must serve even if it has missed a stage.
func (s *simulation) beyondBudgetAtAnyStage(p *process, window span) *excuse {
	return s.outageOf(s.timeline.affected(p, window, unavailable), window)
}

// beyondSharedBudget is beyondBudget for an outcome that depends on the votes of other calls. The
// faults and crashes of all processes count, until the votes that they can leave behind have expired.
func (s *simulation) beyondSharedBudget(window span) *excuse {
	window = s.withAftermath(window)
	return s.outageOf(s.timeline.affected(nil, window, anyEffect), window)
}

// outageOf returns an excuse if a set that was in use in window needs the failed stores. In strict mode, a
// long window may contain several faults, but they never coincide.
func (s *simulation) outageOf(failed storeMask, window span) *excuse {
	return excuseOutage.when(!s.strict && s.timeline.blocksQuorum(failed, window))
}

// withAftermath extends window into the past by the life of a vote that nobody releases.
func (s *simulation) withAftermath(window span) span {
	return window.since(s.longestMaxTTL() + lateLimit + releaseLimit)
}

// expect is require for the availability in window. An outcome without an excuse is a miss if a recent
// fault may have caused it, and a failure otherwise.
func (s *simulation) expect(class string, window span, e *excuse, format string, args ...any) {
	if !s.accepts(e) && s.timeline.disturbed(s.withAftermath(window)) {
		s.record(failure{class: class, miss: true}, format, args...)
		return
	}
	s.require(class, e, format, args...)
}

func TestFaultBudgetDecidesTheResult(t *testing.T) {
	const now = time.Minute
	own, other := new(process), new(process)
	current, recent, old := span{now, now}, span{0, now - 5*time.Second}, span{0, now / 2}
	down := func(p *process, stores storeMask, when span) fault {
		return fault{span: when, process: p, stores: stores, effect: unreachable}
	}
	crash := func(when span) fault { return fault{span: when, process: other, stores: allStores, effect: strayVotes} }
	for name, c := range map[string]struct {
		faults      []fault
		own, shared string
	}{
		"no fault":                {nil, "failure", "failure"},
		"minority":                {[]fault{down(nil, only(0), current)}, "miss", "miss"},
		"two minorities":          {[]fault{down(nil, only(0), current), down(own, only(1), current)}, "excused", "excused"},
		"another process cut off": {[]fault{down(other, allStores, current)}, "miss", "excused"},
		"recent outage":           {[]fault{down(nil, allStores, recent)}, "miss", "excused"},
		"old outage":              {[]fault{down(nil, allStores, old)}, "failure", "failure"},
		"recent crash":            {[]fault{crash(recent)}, "miss", "excused"},
		"old crash":               {[]fault{crash(old)}, "failure", "failure"},
	} {
		set := storeSet{stores: only(0) | only(1) | only(2), layout: consensus, maxTTL: shortestTTL}
		s := &simulation{scenario: &scenario{initial: set}, excused: map[*excuse]int{}}
		s.timeline.beginUsing(set, 0)
		for _, f := range c.faults {
			s.timeline.add(f)
		}
		result := func(e *excuse) string {
			s.failures = nil
			switch s.expect("stall", current, e, ""); {
			case len(s.failures) == 0:
				return "excused"
			case s.failures[0].miss:
				return "miss"
			}
			return "failure"
		}
		if own, shared := result(s.beyondBudget(own, current)), result(s.beyondSharedBudget(current)); own != c.own || shared != c.shared {
			t.Errorf("%s: got %s and %s, want %s and %s", name, own, shared, c.own, c.shared)
		}
	}
}
