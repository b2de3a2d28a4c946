package core

// This file states why a [SetChange] is safe. It replaces an old set of stores with a new one, such as {a, b, c} with {c,
// d, e}, whose quorums {a, b} and {d, e} could grant the same lock. A store serves a set if it accepts its clients, and
// the new set is open once stores serve it. Other files quote the rules by name. Each rule lists the functions that
// implement it and the injected bugs that omit it. TestEachChangeRuleHasAnEffect covers the bugs that no other test detects.
//
// A run of the change repeatedly surveys which sets the stores serve, and then updates some of them. An
// update applies only if the store still serves the sets that the survey showed. However, a survey is not
// atomic, a request can be delayed indefinitely, a store can lose its data, and the run can be suspended
// while others complete, reverse and repeat the change. Assumption A12 in docs/design/guarantees.md and
// the rules for operators in docs/operations/membership.md exclude the cases that are not handled here.
//
// Two clients never hold the same lock:
//
//   - Overlap: clients move by way of the joint set, whose quorums intersect every old and every new quorum. Only an old
//     and a new quorum can be disjoint, so it suffices that leases of those two sets are never valid together.
//   - Full wait: the new set is opened only after an old quorum has rejected the old set for MaxTTL, which outlasts every
//     lease. Only stores that responded to the last survey count, because data loss or a delayed request can make a store
//     serve the old set again. (oldLeasesEnd; BugChangeNoWait)
//   - Readmission: a store of the new set that serves only the old set after the opening is quarantined again before it
//     joins. It may have lost its data and been recovered by a client of the old set, without a quorum or with a shorter
//     MaxTTL. (needReadmission; BugNoReadmission)
//
// Fencing tokens keep increasing, and no lock value is lost:
//
//   - Raise and copy: before the opening, a new quorum is raised above the high-water marks of an old quorum and receives
//     the values. Every old quorum contains a store that confirmed a given token of the old set, and tokens of the joint
//     set are already known to every new quorum. (tokenRaise; BugChangeNoRaise)
//   - Late raise: the raise and the copy count only if the marks were read after the full wait. If that wait restarts,
//     clients of the old set may have issued tokens and written values, so both are repeated.
//     (afterSurvey; BugEarlyRaiseKept)
//
// An abandon does not restore the old set once the new one may be open. It needs only an old quorum, so
// it may not see the opening itself:
//
//   - Commit: an old quorum commits to the change before any request that opens the new set is sent. An abandon needs an
//     old quorum that has not committed, and the two quorums would intersect.
//     (prepareOpening, abandon; BugAbandonIgnoresCommits)
//   - Hidden opening: data loss can erase a commit or an opening. If it may hide that a new quorum was opened, an abandon
//     proceeds only if every old store responds and none has committed. (mayHideOpening; BugAbandonIgnoresLoss)
//   - Last evidence: after data loss, an old store that serves only the new set may be the last evidence that the change
//     was complete. Unless the old set has a quorum, a run reverts such a store only after the other old stores have
//     committed, and commits it too. (decideOpening, updateToStage; BugCompletionErased)
//   - Second survey: a store is reverted to the joint set only if two surveys show that it serves the new set too early.
//     The first may have read it after a concurrent run had finished. This rule protects availability.
//     (decideOpening; BugNoSecondSurvey)
//
// A delayed request does not apply to a later run. The stores pass through the same stages again if an
// abandoned or reversed change is repeated, so the two dangerous updates each take two requests. The first
// gives the store a stamp with a new nonce, which changes nothing for clients. The second is sent once a
// survey has shown the stamp, and applies only while the store has it. A store never regains a stamp,
// because the request that carried the nonce has already been executed:
//
//   - Stamped restore: an old store that has left the old set gets a stamp before that set is restored.
//     (restore; BugRestoreWithoutStamp)
//   - Stamped opening: a store is opened only if it has committed, and already had its stamp before the survey that
//     permits the opening. (updateToStage; BugOpenWithoutStamp)
//   - Inherited commit: a commit that is older than the run gets a new nonce before it counts. An abandon may have seen
//     it, and the request that undoes it may still arrive. (inheritedCommits; BugInheritedCommitCounts)
//
// A suspended run does not rely on what it saw before the change was undone. A reversal takes at least
// MaxTTL, so an event is recent if it is less than 90% of MaxTTL old, which allows for clock drift:
//
//   - Unbroken wait: the full wait restarts for a store that may have served the old set between two surveys. An unchanged
//     stamp rules that out. So does a recent survey that showed neither a stamp nor an opening, because the store grants
//     locks of the old set again only after a reversal or a quarantine. A store that is now open needs neither: it has
//     missed any reversal, or the run that opened it has waited. (observe; BugNewStampKeepsWait, BugSurveyGapKeepsWait)
//   - Expiring permission: the permission to open the new set expires unless a recent survey supports it.
//     (decideOpening; BugPermissionKept)
//
// A sharded store reports only its first shard, which a delayed request may have updated alone. Only an
// update proves that all shards are at the reported stage:
//
//   - Own update: the wait for a store without a stamp starts with a recent update by this run.
//     (observe; BugJoinNotRepeated, BugOldUpdateCounts)
//   - Committed wait: once an old quorum has committed, only those stores count toward the wait.
//     (oldLeasesEnd; BugUncommittedWaitCounts)
//   - Diverged shards: if a store rejects an update although its reported sets have not changed, its shards disagree. The
//     update counts as failed, and a store at ChangeJoined gets a new stamp, which restarts its wait.
//     (surveyed, plan; BugDivergenceIgnored)
