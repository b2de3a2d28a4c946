package sim

import "github.com/quorumlock/quorum/internal/protocol/core"

// The bugs that together turn the protocol into Redlock, as the Redis documentation describes it.
// The state machines still compute tokens, but no decision depends on them.
//
// A renewal extends only votes that still exist, and there are no tombstones or delayed restarts. The model
// keeps quorum's timeouts, retry delays, automatic renewal and repeated releases, and lets an attempt replace
// the vote of an earlier attempt of the same acquisition. The simulated resource does not implement the
// compare-and-set on the lock's random value that antirez proposes instead of fencing.
const (
	RedlockBugs   = core.BugNoWriteBack | core.BugResponseNotCompared | core.BugLateGrantKept
	RedlockMutant = Redlock | ForgetsUnseen | RollbackUndetected | NoTombstones | TwinsUndetected
)

// IsRedlock reports whether the simulation runs Redlock, which has no fencing tokens.
func (c *Config) IsRedlock() bool { return c.Mutant.Has(Redlock) }

// appliesToRedlock reports whether Redlock promises the invariant. It has no tokens, and it leaves
// the vote of a delayed request to expire.
func (c Checker) appliesToRedlock() bool {
	switch c {
	case Order, Unique, Fence, Stray, LeftBehind:
		return false
	}
	return true
}

// onWire returns the request that a client sends for a call, and reports whether it replaces a
// repair. Redlock only asks a store to extend a vote, which fails if the vote is missing.
func (c *Config) onWire(req core.Request) (sent core.Request, replaced bool) {
	if !c.IsRedlock() || req.Verb != core.Acquire || req.Kind != core.Repair {
		return req, false
	}
	req.Verb, req.Kind = core.Extend, core.New
	return req, true
}
