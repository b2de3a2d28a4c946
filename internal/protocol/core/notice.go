package core

// End is the reason that an Acquire stopped waiting.
type End uint8

const (
	EndDecided   End = iota // the stores' responses were final
	EndCancelled            // the caller's context was canceled
	EndWaitLimit            // the Wait limit was reached
	EndClosed               // the Locker was closed
	EndMoved                // the client has moved to another set, on which the Acquire starts again
)

// Reason is the cause of a lease's loss.
type Reason uint8

const (
	NotLost       Reason = iota
	LostExpired          // no renewal succeeded in time
	LostTakenOver        // a store has granted the key to another owner
	LostQuorum           // too few votes are left
	LostMaxHold          // MaxHold has elapsed
	LostForced           // another owner has removed the votes with Force
	LostClosed           // the Locker was closed
	LostHeartbeat        // the holder has missed a heartbeat
)

// NoticeKind is the kind of a [Notice]. Comments name the fields that it sets.
type NoticeKind uint8

const (
	NoticeAcquired       NoticeKind = iota
	NoticeAttempt                   // an attempt failed, and another will follow
	NoticeFailed                    // the Acquire failed: Failure, End, Recent
	NoticeStillWaiting              // the Acquire has been waiting for a while: Failure
	NoticeRenewed                   // a round succeeded
	NoticeRenewFailed               // a round failed
	NoticeExtended                  // an explicit extension or backfill ended: Serial, OK (false if too few stores responded)
	NoticeChanged                   // a change of mode ended: Serial, OK, Failure
	NoticeExpiring                  // the lease will end soon unless it is renewed
	NoticeReleaseDelayed            // the release is postponed until MinHold has elapsed
	NoticeLost                      // Reason
	NoticeReleased                  // every store has acknowledged the release or failed once: OK (true if a quorum acknowledged)
	NoticeStartWatch                // the lock has been held long enough for a watch to pay off
)

// Notice is how a [Lease], which calls nothing itself, tells its user about an event. For example, the response that
// completes a quorum produces NoticeAcquired, on which the Locker lets Acquire return.
type Notice struct {
	Kind    NoticeKind
	Failure Failure
	End     End
	Reason  Reason
	Serial  uint32
	OK      bool
	Recent  bool // Failure follows from responses that arrived after the last NoticeAttempt
}
