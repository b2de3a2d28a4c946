package core

import (
	"time"

	"github.com/quorumlock/quorum/clock"
)

// This file decides when a membership change may open the new set to clients, which is the step from ChangeJoined to
// ChangeOpened. Its quorums need not intersect those of the old set. For example, if {a, b, c} becomes {c, d, e}, then d
// and e know nothing of a lease with token 50 in a and b. The change therefore waits until an old quorum has rejected the
// old set for MaxTTL, so that the lease has expired. It raises the new stores above 50, and has the lock values copied.
// An old quorum then commits, so that the change can no longer be abandoned.
//
// A stamp is a nonce in a store that makes delayed updates fail, and a commit is a flag in it. A high-water mark is a
// store's upper bound of its tokens. Quoted names refer to the rules in set_change_rules.go.

// prepareOpening returns the next step toward the opening. It waits until every lease of the old set has
// ended, raises a quorum of the new set, has the values copied, and makes an old quorum commit.
func (c *planner) prepareOpening(now clock.Instant) action {
	early := c.at(ChangeDone) // serve only the new set, although it is not open
	lagging := c.inStages(ChangeNone, ChangeJoining)
	unstamped := c.servingExactly(c.cfg.setsAt(ChangeJoined)) // a stamp would be among their sets
	until := c.oldLeasesEnd()
	tooFewJoined := until == Never || !c.cfg.New.Met(c.wait.joined&c.health.reachable)
	unverified := unstamped & c.wait.unverified & c.cfg.OldStores
	switch {
	case early|lagging != 0: // stores that returned or lost their data
		return c.advance(ChangeJoined)
	case tooFewJoined:
		return retryLater
	case c.inheritedCommits() != 0: // a delayed request of an earlier abandon could still undo them ("inherited commit")
		return c.renewStamps(c.inheritedCommits())
	case unstamped != 0 && (c.wait.needsStamps || !c.awaitsOldLeases(now)):
		// Stores get their stamps after the wait, or during it if only stamps can show that it is unbroken.
		return c.stamp(unstamped, 0)
	case unverified != 0: // only an update proves that all their shards reject the old set ("own update")
		return update(unverified, c.cfg.setsAt(ChangeJoined))
	case c.awaitsOldLeases(now): // the pauses are short, because a long gap between surveys restarts the wait
		return action{task: taskPause, pause: min(until.Sub(now), c.cfg.Request.MaxTTL/4)}
	case !c.cfg.New.Met(c.tokens.raised): // the raise follows this reading
		if c.tokens.raised == 0 {
			c.tokens.readAt = now
		}
		c.tokens.markReading = markReading{}
		return action{task: taskReadSteps, stores: c.inStages(ChangeJoined, ChangeOpened)}
	case !c.copied:
		return c.delegate(WorkCopy, c.cfg.NewStores)
	case !c.cfg.Old.Met(c.inStages(ChangeJoined, ChangeOpened)): // too few old stores can commit
		return retryLater
	}
	return c.stamp(c.uncommitted()&c.cfg.OldStores, stampCommitted)
}

// readyToOpen reports whether this run has completed all steps of prepareOpening, and the last survey
// shows that their results still hold.
func (c *planner) readyToOpen(now clock.Instant) bool {
	newSetReady := c.cfg.New.Met(c.tokens.raised) && c.copied
	return !c.awaitsOldLeases(now) && newSetReady && c.cfg.Old.Met(c.reliableCommits())
}

// awaitsOldLeases reports whether a lease of the old set may still be valid.
func (c *planner) awaitsOldLeases(now clock.Instant) bool {
	return now < c.oldLeasesEnd() && !c.cfg.Bugs.has(BugChangeNoWait)
}

// oldLeasesEnd returns when an old quorum will have rejected the old set for MaxTTL, or Never.
func (c *planner) oldLeasesEnd() clock.Instant {
	end, stores := Never, c.wait.joined&c.health.reachable
	if commits := c.reliableCommits(); c.cfg.Old.Met(commits) && !c.cfg.Bugs.has(BugUncommittedWaitCounts) {
		stores &= commits // only a commit proves that no shard has served the old set ("committed wait")
	}
	// Find the store that completed an old quorum first, together with the stores that joined no later.
	for i := range stores.All() {
		since := c.wait.observed[i].since
		joinedByThen := stores & MaskWhere(c.cfg.Old.N(), func(j int) bool { return c.wait.observed[j].since <= since })
		if c.cfg.Old.Met(joinedByThen) {
			end = min(end, since.Add(c.cfg.Request.MaxTTL))
		}
	}
	return end
}

// tokenRaise raises a quorum of the new set above the tokens of the old set.
type tokenRaise struct {
	markReading
	quarantinesOver [MaxMembers]string // the quarantine of each store, if its period had elapsed at the last reading
	raised          Mask               // stores that have been raised
	readAt          clock.Instant      // when the high-water marks were read for the first store in raised
}

// markReading is one reading of the stores' high-water marks.
type markReading struct {
	responded Mask          // stores that reported their mark
	voting    Mask          // stores that are not in quarantine, or whose quarantine a raise may end
	oldVoting Mask          // old stores that are not in quarantine
	oldStep   int64         // the highest mark of an old store
	ceiling   int64         // above the tokens of every store that was read
	overdue   time.Duration // the longest time since the quarantine period of an old store elapsed
}

// onReading records a store's high-water mark. A store in quarantine does not count toward the old quorum.
//
// A raise may end a quarantine only if two consecutive readings show that its period has elapsed. Until
// the period ends, a client can still confirm a token with a vote that the store has lost. In the first
// of those rounds, the other stores may have been read too early to show that token.
func (t *tokenRaise) onReading(cfg *SetChangeConfig, store int, s StepReading) {
	overBefore := t.quarantinesOver[store]
	t.quarantinesOver[store] = ""
	t.responded, t.ceiling = t.responded.With(store), max(t.ceiling, s.DistinctBound())
	if cfg.OldStores.Has(store) {
		t.oldStep = max(t.oldStep, s.Step)
		t.overdue = max(t.overdue, s.Overdue)
	}
	switch {
	case s.Quarantine == "":
		t.voting = t.voting.With(store)
		if cfg.OldStores.Has(store) {
			t.oldVoting = t.oldVoting.With(store)
		}
	case s.Over: // the quarantine period has elapsed
		t.quarantinesOver[store] = s.Quarantine
		if overBefore == s.Quarantine {
			t.voting = t.voting.With(store)
		}
	}
}

// raise raises new stores above the tokens of an old quorum. If too few old stores vote, it
// recovers those first.
func (t *tokenRaise) raise(cfg *SetChangeConfig) action {
	if cfg.Bugs.has(BugChangeNoRaise) {
		t.raised = cfg.NewStores
		return action{task: taskSurvey}
	}
	var stores Mask
	unresponsive := cfg.OldStores &^ t.responded
	switch {
	case cfg.Old.Met(t.oldVoting):
		stores = t.voting & cfg.NewStores &^ t.raised
	case !cfg.Old.Met(t.voting):
		// Ending the elapsed quarantines would not yield an old quorum.
	case cfg.Old.Met(t.oldVoting|unresponsive) && t.overdue < cfg.Request.MaxTTL:
		// Like a Recovery, the change waits another MaxTTL for stores that could complete a quorum.
	default: // the change ends the quarantines itself, because there may be no joint client to do so
		stores = t.voting & cfg.OldStores &^ t.oldVoting
	}
	if stores == 0 {
		return retryLater
	}
	return action{task: taskRaise, stores: stores}
}
