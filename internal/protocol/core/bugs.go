package core

// Bugs is a set of injected bugs, and is zero in production. A check that never fails proves little, so tests enable one
// bug at a time and expect their checks to detect it. With BugNoDrift, for example, a holder whose clock is slow must be
// found to overlap with the next holder.
type Bugs uint64

// The injected bugs. Each omits one rule of the protocol.
const (
	BugNoWriteBack         Bugs = 1 << iota // the highest token is used without confirmation
	BugWriteBackUnowned                     // a rejected confirmation counts as successful
	BugResponseNotCompared                  // an Extend counts even if it returns a different token
	BugOneOwner                             // all attempts use the same owner
	BugUnknownIsNo                          // a store that did not respond is not sent a release
	BugCallersContext                       // canceling the context also stops the rollback
	BugValidityFromReply                    // validity starts at the response instead of the request
	BugNoDrift                              // there is no allowance for clock drift
	BugEarlyStepRead                        // the other stores are read before the quarantine period has elapsed
	BugStaleResponseCounts                  // responses to a rolled-back attempt count
	BugLateGrantKept                        // a late grant above the lease's token is counted
	BugReviveLost                           // a late extension revives a lost lease
	BugUndoByRelease                        // a failed promotion releases votes instead of demoting them
	BugDemoteLate                           // a writer assumes exclusive access until its demotion is confirmed
	BugChangeNoWait                         // a membership change does not wait for leases of the old set
	BugChangeNoRaise                        // a membership change does not raise the tokens of new stores
	BugNoYield                              // a waiter keeps its partial votes
	BugOwnTickets                           // every store assigns a separate ticket
	BugDenialUndoesWake                     // a rejection cancels a turn that arrived while the call was in flight
	BugUnprovenCounts                       // a vote that was added above the token shows that there was no later holder
	BugYieldsInPlace                        // a waiter queues with the attempt that failed
	BugUsedElsewhere                        // unused stores vote immediately even though others have granted votes
	BugFollowEarly                          // a client moves to the new set before it is opened
	BugBridgeAsJoint                        // a lease on the bridge addresses the old stores as a joint client
	BugMoveRenews                           // a move extends the validity
	BugMoveKeepsTTL                         // a move does not limit the TTL to that of the new set
	BugMismatchDropsVote                    // a following lease treats a configuration mismatch as a lost vote
	BugOldQuorumRenews                      // an old quorum renews a lease that has moved to the joint set
	BugChallengeIgnored                     // a store that reports a Force or a takeover does not stop repairs above the token
	BugRoundNotRepeated                     // a round relies on votes that it has itself added above the token

	// Each of these omits a rule in set_change_rules.go.
	BugAbandonIgnoresCommits // an abandon proceeds although stores have committed
	BugAbandonIgnoresLoss    // an abandon assumes that no data loss hides the opening
	BugInheritedCommitCounts // a commit that is older than the run is not renewed
	BugRestoreWithoutStamp   // the old set is restored with a single request
	BugOpenWithoutStamp      // a store is opened before two surveys have shown its commit
	BugNewStampKeepsWait     // the wait for a store continues after it has lost its stamp or its opening
	BugSurveyGapKeepsWait    // the wait for a store without a stamp continues after a long gap between surveys
	BugJoinNotRepeated       // the wait for a store starts without an update by this run
	BugEarlyRaiseKept        // a raise and a copy count even if clients of the old set were active afterwards
	BugNoSecondSurvey        // one survey proves that a store serves the new set too early
	BugPermissionKept        // the permission to open the new set never expires
	BugNoReadmission         // an outdated store joins without a new quarantine
	BugDivergenceIgnored     // a store whose shards disagree is treated like any other
	BugCompletionErased      // stores that show a completed change are reverted before the others commit
	BugUncommittedWaitCounts // stores that have not committed count toward the wait after a quorum has
	BugOldUpdateCounts       // an update starts the wait for a store however long ago it was sent
)

func (b Bugs) has(bug Bugs) bool { return b&bug != 0 }
