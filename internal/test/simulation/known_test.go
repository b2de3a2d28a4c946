package simulation

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// foundABug holds the runs that once failed because of a bug in the library or in an oracle.
var foundABug = []runOptions{
	// The oracle took the votes of an overrunning job to end with MaxHold.
	{seed: 5000258},
	{seed: 5000979},
	{seed: 5001675},
	// Marshal handed over a lease of the old set after the stores had stopped serving that set.
	{seed: 5002627},
	// The oracle did not know that a competitor can occupy the store that a lease of AcquireAll needs after a data loss.
	{seed: 2794543877, keyValue: true},
	// The oracle cut the archive's reader off from a store although another was still in quarantine.
	{seed: 2794568999},
	// The operator repeated an abandonment although the old store was empty and the new ones were gone.
	{seed: 2794554808},
	// An attempt whose votes a Force had removed reported an outage.
	{seed: 269, keyValue: true},
	// Concurrent attempts had no winner, because a nested set and the outer set chose different clients.
	{seed: 5000040, schedule: 2},
	{seed: 5004957},
	// A demotion right after the acquisition took the place of the round that requests the missing votes.
	{seed: 2794567158},
	// The oracle took a key to be free although the votes of a lease that could not be resumed remained.
	{seed: 2794559937},
	// The oracle did not recognize a documented split vote: a slow store timed out, or the rejection was not the first response.
	{seed: 2794548342},
	{seed: 2794550409},
	// The oracle overlooked that a lease cannot overtake a store's counter while a request may arrive twice.
	{seed: 2794568641},
	// Clients with different TTLs both kept their votes, because a nested set did not report that it had passed over a vote.
	{seed: 977790294},
	// Value used up its time waiting for two operators that raised the same store.
	{seed: 5000098, keyValue: true},
	// After four of five stores had restarted, a restoration did not wait for two that had just failed.
	{seed: 977790875},
	// The oracle expected a job to be canceled on time although a pause had just delayed its timers.
	{seed: 977788768, ticks: true},
	{seed: 977790367, ticks: true},
	// Change blamed a finished change, because a store had failed over to a replica without the record of its end.
	{seed: 131, keyValue: true},
	// The operator began the next change although the command had been interrupted before it had updated every store.
	{seed: 91002431},
}

// openDefects holds the failures that are known and not fixed yet.
var openDefects = []defect{
	{
		description: "three single attempts with different TTLs split the votes of a nested set, " +
			"and the one that the arbiter chose takes the other votes for those of a holder",
		example: runOptions{seed: 2794572954},
		class:   "stall/no winner/strict",
		detail:  ` nested .* none of 3 processes won`,
		needs:   []feature{useNested, useMixedTTLs},
	},
	{
		description: "a client that was cut off from the end of a change binds an emptied store to the joint set, " +
			"and if most stores have lost their data, the others stay in quarantine",
		example: runOptions{seed: 977788810},
		class:   "error/.*|stall/after healing",
		detail:  `probably configured for a set with a store that this client does not list|its stored quorum configuration differs`,
		needs:   []feature{changeSets, faultMassLoss},
		when:    (*simulation).lostQuorumBeforeAClientSawTheEnd,
	},
}

// lostQuorumBeforeAClientSawTheEnd reports whether too many stores had lost their data while a
// process was still cut off by a fault that began during a change.
func (s *simulation) lostQuorumBeforeAClientSawTheEnd() bool {
	t := &s.timeline
	return slices.ContainsFunc(t.faultsIn(nil, s.from(0), erased), func(loss fault) bool {
		at := span{loss.from, loss.from}
		missedTheEnd := func(f fault) bool {
			return f.process != nil && f.to < never && t.changing(f.span) && t.blocksQuorum(f.stores, at)
		}
		return t.blocksQuorum(t.affected(nil, at, erased), at) && slices.ContainsFunc(t.faultsIn(nil, at, unreachable|paused), missedTheEnd)
	})
}

const maxOpenDefects = 5

// defect describes a failure as narrowly as possible, so that it does not hide another.
type defect struct {
	description string
	example     runOptions
	class       string                 // a regexp for the whole class
	detail      string                 // a regexp for the failure's detail
	needs       []feature              // a run without one of these does not match
	when        func(*simulation) bool // an optional condition on the finished run
}

// matches reports whether the defect explains a failure of s. It never explains a safety failure.
func (d defect) matches(s *simulation, f failure) bool {
	sameSetup := s.keyValue == d.example.keyValue && len(s.on.among(d.needs)) == len(d.needs)
	sameSymptom := regexp.MustCompile("^(?:"+d.class+")$").MatchString(f.class) && regexp.MustCompile(d.detail).MatchString(f.detail)
	return sameSetup && sameSymptom && !f.isSafety() && (d.when == nil || d.when(s))
}

func (f failure) isSafety() bool { return strings.HasPrefix(f.class, "safety/") }

// setAside removes the failures of a finished run that match a defect, and notes the defect instead.
func (s *simulation) setAside(defects []defect) {
	for _, d := range defects {
		before := len(s.failures)
		s.failures = slices.DeleteFunc(s.failures, func(f failure) bool { return d.matches(s, f) })
		if len(s.failures) < before {
			s.defects = append(s.defects, d.description)
		}
	}
}

func TestSeedsThatFoundABugPass(t *testing.T) {
	needReplay(t)
	for _, o := range foundABug {
		// An open defect is no excuse here, because it could hide the return of a similar bug.
		for _, f := range simulate(t, o).failures {
			t.Errorf("seed %d: %s %.2000s\n%s", o.seed, f.class, f.detail, o.rerunCommand(f.class))
		}
	}
}

func TestOpenDefectsStillOccur(t *testing.T) {
	needReplay(t)
	if len(openDefects) > maxOpenDefects {
		t.Errorf("%d defects are open; fix some, so that at most %d remain", len(openDefects), maxOpenDefects)
	}
	for _, d := range openDefects {
		if !d.occurs(t) {
			t.Errorf("seed %d no longer shows this defect: %s\nMove the seed to foundABug if you have fixed the defect, or else find another seed.",
				d.example.seed, d.description)
		}
	}
}

// occurs also tries later schedules, because any change to the library can alter the order of goroutines.
func (d defect) occurs(t *testing.T) bool {
	const tries = 50
	for o := d.example; o.schedule < d.example.schedule+tries; o.schedule++ {
		s := simulate(t, o)
		if slices.ContainsFunc(s.failures, func(f failure) bool { return d.matches(s, f) }) {
			return true
		}
	}
	return false
}

func TestOpenDefectHidesOnlyItsOwnFailure(t *testing.T) {
	defects := []defect{
		{class: "stall/once", detail: "for 3s", needs: []feature{useNested}},
		{class: "safety/token order"},
		{class: "stall/Close", when: func(*simulation) bool { return false }},
	}
	known, nested := failure{"stall/once", "waited for 3s"}, features{useNested: true}
	for name, c := range map[string]struct {
		failures        []failure
		on              features
		keyValue        bool
		failed, matched int
	}{
		"the defect":            {failures: []failure{known}, on: nested, matched: 1},
		"also another failure":  {failures: []failure{known, {"leak/lease", ""}}, on: nested, failed: 1, matched: 1},
		"another class":         {failures: []failure{{"stall/once/strict", known.detail}}, on: nested, failed: 1},
		"another detail":        {failures: []failure{{known.class, "waited for 9s"}}, on: nested, failed: 1},
		"other features":        {failures: []failure{known}, failed: 1},
		"other stores":          {failures: []failure{known}, on: nested, keyValue: true, failed: 1},
		"unmet condition":       {failures: []failure{{"stall/Close", ""}}, failed: 1},
		"listed safety failure": {failures: []failure{{"safety/token order", ""}}, failed: 1},
	} {
		s := &simulation{scenario: &scenario{on: c.on}, runOptions: runOptions{keyValue: c.keyValue}, failures: c.failures}
		s.setAside(defects)
		summary := newSummary(1)
		summary.add(s)
		if summary.failed != c.failed || summary.matched != c.matched {
			t.Errorf("%s: %d seeds failed and %d matched, want %d and %d", name, summary.failed, summary.matched, c.failed, c.matched)
		}
	}
}
