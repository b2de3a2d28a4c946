package simpage

import (
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// expiredGrants returns the failed attempts in which a quorum of the stores granted votes that had
// expired by the time the client gave up. The client itself sees only that it has no quorum.
func expiredGrants(t *sim.Trace) map[*sim.Event]bool {
	rule := t.Config.Rule
	if rule == nil || rule.N() != t.Config.Stores {
		return nil
	}
	type grants struct {
		stores core.Mask
		until  time.Duration // when the last one expires
	}
	attempts, found := map[int]grants{}, map[*sim.Event]bool{}
	for i := range t.Events {
		e := &t.Events[i]
		switch g := attempts[e.Lease]; {
		case e.What == sim.Carried && e.Verb == core.Acquire && e.Outcome == core.Granted:
			attempts[e.Lease] = grants{g.stores.With(e.Store), max(g.until, e.Until)}
		case e.What == sim.Fails || e.What == sim.Retries:
			tooSlow := e.Failure == core.FailureNoQuorum || e.Failure == core.FailureExpired
			found[e] = tooSlow && rule.Met(g.stores) && g.until <= e.At
			delete(attempts, e.Lease)
		}
	}
	return found
}

// blockedByQuarantine returns the attempts that had no quorum and were rejected by a quarantined store.
func blockedByQuarantine(t *sim.Trace) map[*sim.Event]bool {
	rejected, found := map[int]bool{}, map[*sim.Event]bool{} // rejected is by lease, for its current attempt
	for i := range t.Events {
		switch e := &t.Events[i]; {
		case e.What == sim.Answered && e.Outcome == core.Quarantined:
			rejected[e.Lease] = true
		case e.What == sim.Fails || e.What == sim.Retries:
			found[e] = rejected[e.Lease] && e.Failure == core.FailureNoQuorum
			delete(rejected, e.Lease)
		}
	}
	return found
}

// minTokenJump exceeds the number of tokens that failed attempts use up between two leases.
const minTokenJump = 1 << 16

// tokenJumps returns the acquisitions of a simulated run whose token is far above the previous one.
func tokenJumps(t *sim.Trace) map[*sim.Event]bool {
	if t.Config.Rule == nil || t.Config.IsRedlock() {
		return nil
	}
	previous, found := map[int]int64{}, map[*sim.Event]bool{}
	for i := range t.Events {
		if e := &t.Events[i]; e.What == sim.Acquires {
			found[e] = previous[e.Key] > 0 && e.Token-previous[e.Key] >= minTokenJump
			previous[e.Key] = e.Token
		}
	}
	return found
}

// failure returns the reason for which an attempt failed.
func (w *describer) failure(e *sim.Event) string {
	if w.expiredGrants[e] {
		return "grants too old"
	}
	if e.Failure == core.FailureNone { // it ended before any attempt had failed
		return "canceled"
	}
	return failures[e.Failure]
}

// explanation returns a clause that explains a surprising event, or an empty string.
func (w *describer) explanation(e *sim.Event) string {
	isRepair := e.Verb == core.Acquire && e.Kind == core.Repair
	switch {
	case w.expiredGrants[e]:
		return "; a quorum granted its votes, but they expired before the client could count them"
	case w.blockedByQuarantine[e]:
		return "; a store is quarantined, because it may have lost votes"
	case w.tokenJumps[e]:
		return "; the token jumps to a store's high-water mark, which exceeds every token that the store may have forgotten"
	case e.What == sim.Carried && isRepair && e.Outcome == core.Granted:
		return "; a repair adds a vote to a lease that is already held, which is safe even in quarantine"
	case e.What == sim.WriteDone && e.Stale:
		return "; the write is stale, because a later holder has already written"
	}
	return ""
}
