package simulation

import (
	"slices"
	"sync"
	"time"
)

// never is later than the end of any run.
const never = 1000 * time.Hour

// span is a closed interval of time since the start of the run.
type span struct{ from, to time.Duration }

func (s span) overlaps(other span) bool { return s.from <= other.to && other.from <= s.to }

// since extends the span into the past.
func (s span) since(d time.Duration) span { return span{s.from - d, s.to} }

// effect is what a fault means for the processes that it affects.
type effect uint16

const (
	unreachable  effect = 1 << iota // requests fail or are slow
	paused                          // the process does not run
	recovering                      // the store has lost data and has not recovered yet
	unconfigured                    // the process lacks the set that the stores require
	strayVotes                      // votes may remain that nobody releases
	crashed                         // the process is dead, which matters only to its own calls
	stageLost                       // data loss or a delayed request may have erased the stage of a change
	behind                          // the store has missed a stage
	raised                          // the process has raised the store, whose values are not marked complete yet
	erased                          // the store has really lost data, unlike one that was only restarted, and has not recovered yet
	rolledBack                      // a failover has lost the store's writes since the start of the span, and it has not recovered yet

	unavailable = unreachable | paused | recovering | unconfigured | crashed | stageLost
	anyEffect   = unavailable | strayVotes | behind
)

// fault is an interval in which some stores do not work normally for a process.
type fault struct {
	span
	process *process // nil means all processes
	stores  storeMask
	effect  effect
	network feature // how links treat requests, if the fault is in the network
}

// affects reports whether the fault concerns p. A nil p stands for any live process.
func (f *fault) affects(p *process) bool {
	return f.process == nil || f.process == p || p == nil && f.effect != crashed
}

// period is an interval in which clients may need a quorum of a set.
type period struct {
	span
	set storeSet
}

// timeline records what was done to the system. It never calls the library, so its methods may be
// called with any lock held.
type timeline struct {
	mu      sync.Mutex
	faults  []*fault
	periods []period
}

func (t *timeline) add(f fault) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.faults = append(t.faults, &f)
}

// end makes the matching faults end no later than at.
func (t *timeline) end(at time.Duration, match func(*fault) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.faults {
		if match(f) {
			f.to = min(f.to, at)
		}
	}
}

// networkFault returns how the link from p to a store treats a request, or "" if it is healthy.
func (t *timeline) networkFault(p *process, store int, now time.Duration) (kind feature) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.faults {
		if now < f.to && f.network != "" && f.stores.has(store) && f.affects(p) {
			if f.to >= never { // nothing revives a crashed process or a retired store
				return f.network
			}
			kind = f.network
		}
	}
	return kind
}

// faultsIn returns the faults of p in s that have one of the effects.
func (t *timeline) faultsIn(p *process, s span, effects effect) (found []fault) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.faults {
		if f.effect&effects != 0 && f.overlaps(s) && f.affects(p) {
			found = append(found, *f)
		}
	}
	return found
}

// affected returns the stores of the faults that faultsIn returns.
func (t *timeline) affected(p *process, s span, effects effect) (stores storeMask) {
	for _, f := range t.faultsIn(p, s, effects) {
		stores |= f.stores
	}
	return stores
}

// beginUsing records that clients may need a quorum of set from now on.
func (t *timeline) beginUsing(set storeSet, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.periods = append(t.periods, period{span{now, never}, set})
}

// useOnly records that clients need no other set from now on.
func (t *timeline) useOnly(set storeSet, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.periods {
		if p := &t.periods[i]; p.set != set {
			p.to = min(p.to, now)
		}
	}
}

// anySet reports whether a set that was in use in s matches.
func (t *timeline) anySet(s span, match func(storeSet) bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.periods, func(p period) bool { return p.overlaps(s) && match(p.set) })
}

// nestedMembers returns the stores of the nested members that were in use in s and contain any of the
// given stores.
func (t *timeline) nestedMembers(stores storeMask, s span) (members storeMask) {
	t.anySet(s, func(set storeSet) bool {
		if set.layout == nested && set.groups()[0]&stores != 0 {
			members |= set.groups()[0]
		}
		return false
	})
	return members
}

// changing reports whether a membership change was in progress at some time in s.
func (t *timeline) changing(s span) bool {
	sets := 0
	return t.anySet(s, func(storeSet) bool { sets++; return sets > 1 })
}

// readded reports whether a store was added to a set in s after clients had used it in s.
func (t *timeline) readded(s span) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, next := range t.periods {
		var removed, kept storeMask
		for _, p := range t.periods[:i] {
			if p.to > next.from {
				kept |= p.set.stores
			} else if p.overlaps(s) {
				removed |= p.set.stores
			}
		}
		if next.overlaps(s) && next.set.stores&removed&^kept != 0 {
			return true
		}
	}
	return false
}

// lowestMaxTTL returns the longest TTL that all sets in s allow.
func (t *timeline) lowestMaxTTL(s span) time.Duration {
	lowest := never
	t.anySet(s, func(set storeSet) bool { lowest = min(lowest, set.maxTTL); return false })
	return lowest
}

// blocksQuorum reports whether a set that was in use in s has no quorum without the failed stores.
func (t *timeline) blocksQuorum(failed storeMask, s span) bool {
	return t.anySet(s, func(set storeSet) bool { return !set.hasQuorumWithout(failed) })
}

// disturbed reports whether any fault affected a store that was in use in s.
func (t *timeline) disturbed(s span) bool {
	stores := t.affected(nil, s, anyEffect)
	return t.anySet(s, func(set storeSet) bool { return set.stores&stores != 0 })
}

// delayedRequests reports whether a request that was sent in s may have arrived late.
func (t *timeline) delayedRequests(s span) bool {
	return slices.ContainsFunc(t.faultsIn(nil, s, anyEffect), func(f fault) bool { return f.network == netLate || f.network == netDuplicate })
}
