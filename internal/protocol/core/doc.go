// Package core implements the locking protocol as state machines without side effects. A machine
// receives events with timestamps, and returns the requests to send and the time of its next
// wakeup. It starts no goroutine and reads no clock, so the same code runs in production, in the
// simulator and in model-checking tests.
//
// # State machines
//
//   - [Quorum] requests a key for one owner from N stores. It counts, extends, repairs and
//     releases their votes.
//   - [Lease] manages the lifecycle of one lock. It owns a Quorum and decides when to
//     attempt, wait, renew and end.
//   - [Recovery] recovers a store that may have lost data.
//   - [SetChange] changes the set of stores while locks are held.
//   - [Follower] tracks such a change for a client, whose leases then move between the sets.
//
// Package internal/protocol/register has the state machine that reads or writes a lock value.
//
// # Acquisition
//
// Each attempt has three phases:
//
//  1. Request votes. Every exclusive grant carries a token that is higher than any that the
//     store has granted for the key.
//  2. Confirm. The highest token becomes the lease's fencing token, and votes with a lower
//     token are raised to it. Otherwise a later holder could get a lower token, because its
//     quorum might not include the store that granted the highest.
//  3. Hold or roll back. Once a quorum has confirmed the token, the lock is held.
//     Otherwise every store that may have granted a vote is sent a release.
//
// While the lock is held, a round of concurrent Extend requests renews all votes. Stores without a
// vote get a Repair, which adds the lease without a new token; see "Repairs" below.
//
// # Handover
//
// A waiter that is next in the queues sends its Acquire before its turn, with Request.Linger. A store
// may delay the request until the turn comes, so the grant leaves the store together with the response
// to the previous holder's release. If the turn does not come in time, the attempt fails like any other
// and the waiter keeps its place.
//
// This needs no rule of its own for safety. A lingering request is a delayed message, and the protocol
// tolerates any delay: the store decides by the usual rules when it executes the request, validity
// counts from before it was sent (I7), and a release follows it (I2). See linger.go.
//
// # Driving a machine
//
// A machine is not safe for concurrent use. Its driver runs this loop:
//
//  1. Deliver an event, such as Start, OnResponse, Wake or Release. Each takes the current
//     time, which must never decrease.
//  2. Send the requests that Calls returns, and pass each result to OnResponse, even if the
//     result is a timeout.
//  3. Call Wake at the instant that Next returns.
//  4. For a Lease, also handle the user-facing events that AppendNotices returns.
//
// Package internal/engine/driver implements the loop for production, and internal/sim for simulated time.
// The tests add methods that clone and encode Quorum, Lease and Recovery, so that a search can explore
// several successors of a state and recognize states that it has visited.
//
// # Invariants
//
// Code and tests refer to these by number:
//
//	I1  A Quorum has at most one call in flight to each store.
//	I2  A release is sent to a store only after every earlier call to it has ended.
//	I3  A lock is held only with a confirmed quorum: votes that carry its token.
//	I4  A response counts only for the attempt and the round that sent the request.
//	I5  A lost lease is never held again, and sends no new request on its own.
//	I6  Every store that may have granted a vote is sent releases, until ReleaseLimit.
//	I7  A holder considers its lock valid for at most the TTL, measured from before the
//	    request was sent, minus the allowance for clock drift.
//	I8  An attempt that has sent a release never holds the lock afterwards. The release
//	    could arrive again at any time, and remove a vote that a repair has added since.
//
// I3 and I4 keep fencing tokens ordered without any assumption about clocks. I5 and I7 provide
// mutual exclusion as long as clocks run at nearly the same rate.
//
// # Safety argument
//
// Any two quorums share a store, which quorum.Combine verifies for each strategy. Call that store s.
//
// Fencing tokens increase. Each store keeps a counter per key that never decreases. An exclusive
// vote increments the counter and carries the new value. A lease's token is the highest value
// among its votes, and the lease takes effect only after each store of a quorum has raised its
// counter to the token while still holding that same vote.
//
//   - If lease A was acquired before B began, the counter of s reached A's token while s held
//     A's vote. B's vote on s came later and exceeded it.
//   - If the acquisitions overlap, one exclusive vote on s ended before the other was granted,
//     and the same argument applies in that order.
//   - A vote that was lost and silently regained through a delayed or duplicated request
//     carries a different token, and does not count.
//   - A reader uses the current counter unless a writer had it last. The next writer
//     exceeds it.
//   - A repair issues no fencing token and never lowers a counter.
//
// Taking the highest value without writing it back is not enough. With counters 50, 0, 0, 0 and 0,
// a client that uses stores {1, 2, 3} gets 51, and the next, using {3, 4, 5}, gets 2.
//
// There is at most one exclusive holder. A vote lasts for at least the TTL after its request was
// sent, measured by the store's clock. The holder considers the lock valid for a shorter time
// (I7), measured by its own clock. Validity therefore ends before any vote of the quorum expires,
// and until then s rejects all other clients. A release ends validity before it is sent.
//
// A timeout is not a rejection, because the request may have been executed. Every store that may
// have recorded a failed attempt is therefore sent a release. Each attempt has a distinct number,
// and a store rejects attempts older than the one that it knows.
//
// A store that may have lost data grants no vote for MaxTTL, after which no holder relies on its
// lost votes. Only then are the counters of a quorum of the other stores read, and the store
// resumes above them: an earlier reading could miss a token that is confirmed afterwards. This
// argument does not depend on the time that any clock shows.
//
// If no quorum kept its data, tokens resume from the clock, which passes 1 << StepBits tokens in
// each StepPeriod, or about 223,000 a second. That is safe because no token is ahead of the
// fastest clock: a key without a counter starts at or behind the clock, a grant adds one, and a
// raise goes to the clock or just above an existing token. By the end of the quarantine, every
// clock that is less than MaxTTL behind has passed all earlier tokens. For this reason a raise
// rounds up to a whole step only if it cannot scan the counters; see [StepReading.Bound].
//
// # Repairs
//
// A valid lease adds its vote to any store that has no other holder. A store rejects a repair whose token is
// below its counter, and the lease then repeats the repair with that counter. Each vote keeps the token with
// which it was granted, and counts only if the store returns exactly that token.
//
// Mutual exclusion does not depend on these tokens. A round succeeds only while the lease is valid (I5, I7),
// and counts only votes that it has extended or added (I4). A quorum therefore has the lease's votes at every
// instant. Every other client meets one of them, and a repair never displaces a conflicting vote.
//
// The tokens matter if a valid lease has been replaced, by a Force or because a store has ended a vote
// early. The later holder has then removed a vote from every quorum of the lease, in a store that we call a
// witness. The lease must end, and must not replace that vote with one in a store that the later holder has left.
//
//   - A vote with the lease's token shows that its store has admitted no later holder. A vote that was added
//     above the token shows that only for the time since its repair. It is unproven until a round that began
//     after the repair has succeeded.
//   - A round succeeds as soon as it has extended a quorum of proven votes, which rules out a later holder before its start.
//   - Any other round first waits until all stores have responded or timed out, and succeeds only if none
//     challenges the lease. A store does so if it reports a Force, or a higher counter after its vote has
//     vanished. A vote has vanished if it is missing although the last successful round, or a later request,
//     extended it. Only a quorum of proven votes dismisses a challenge, and after a Force only in a later round.
//     Until a lease has its first joint quorum in a membership change, a quorum of the old set is enough for that.
//   - Another reader's repair also raises the counter of a store that has lost its data. A reader therefore reads
//     the step of a store whose only challenge is its counter, and a quarantine withdraws that challenge. Such a store
//     has issued no token since it lost its data, so it is either no witness or one that has failed too.
//   - If a round needs a vote that it has itself added above the token, it is repeated once. Every
//     successful round thus leaves a quorum of proven votes. A lease can therefore leave the old stores of a
//     membership change, although they may be the only witnesses of an earlier Force.
//   - A witness that was silent may report the Force after the votes have been proven. That ends the lease,
//     unless a quorum can still have the lease's own token, which means that the Force has failed.
//   - Missing votes are not repaired if the other stores are no quorum, so a deleted lease ends if the stores
//     that had its votes respond. If one of them is silent, it may form a quorum with the stores that never had a
//     vote. The lease then continues, under the rules above.
//   - A promotion converts only proven votes.
//
// A replaced lease therefore survives only if every witness fails too, by losing its data or by missing a
// successful round. For a reader, any quarantine counts as a loss of data, unless the store reports a Force.
// A witness of a Force must also stay silent for MaxTTL, after which it forgets the Force.
// A nested set is one store in this argument. Its votes all have one token, and it reports a Force in any
// of its stores, but only the lowest counter of those that have lost the vote.
//
// Resume cannot rely on validity. It repairs nothing until a quorum has extended votes with exactly the marshaled
// tokens. Each was granted while the lease was valid. A later holder has passed that token in one store of the
// quorum, where no delayed request can restore it. The first process therefore requests its missing votes
// before it detaches the lease; see [Lease.Backfill].
//
// # Terms
//
// The glossary in docs/design/README.md has the terms for users. Others are defined in the file that
// uses them: arbiter (arbiter.go); backfill, challenge, repair, unproven vote and witness (repair.go);
// linger (linger.go); ticket (queue.go); ceiling, claim and step (recovery.go); bridge, joint set,
// marker, move and position (follow.go); run, serve, stage and survey (set_change.go); and commit,
// open, readmit and stamp (set_change_rules.go). Package internal/engine/roster defines page and
// superseded. These terms occur throughout:
//
//   - A member is a direct child of a set, and a leaf is a single store at any depth. A twin is a store
//     that is the same server as another.
//   - A store's record is its own state: its quarantine, high-water mark and fingerprints. An empty
//     store binds to the first fingerprint that it receives.
//   - A store is behind if the others record that it missed a change, and foreign if it serves an
//     unrelated set. A retirement record is a lock value that proves that a set is out of use.
//   - A floor is the lowest token that a request accepts. A raise increases a vote's token, or a
//     store's high-water mark, which ends its quarantine.
//   - To hedge is to contact a further store because one is slow. To entomb is to leave a tombstone.
//   - A losing attempt concedes by releasing its votes, or yields by exchanging them for a place in the
//     queue.
//   - A parked waiter stays inside its process until it is admitted to contact the stores.
//   - A round is one extension of all votes of a lease, and a notice is a transition that a machine
//     reports.
//   - A provisional lease has been acquired but not yet given to the caller. A step of a call is one of
//     the acquisitions that make up a call such as AcquireAll.
//
// # Reading the code
//
// Start with [Quorum] in quorum.go and the phases in acquire.go. Per-store state is in member.go, and
// the stages of a lock are in lease.go. Concurrent attempts are resolved in arbiter.go and split.go.
// Votes are renewed in extend.go, and missing ones are added in repair.go. Waiting in the stores' queues is in lease_queue.go.
// The timeouts of calls are chosen in timeouts.go.
// The files testdata/*.txt are scripted exchanges between a machine and its stores, and the quickest
// way to see a rule in action.
//
// On a first reading, skip two kinds of conditions. Conditions on Config.Bugs are false in
// production; each omits a rule so that tests can prove that they detect the omission. Conditions
// on Config.Nested apply to a set of stores that is a member of another set.
package core
