// Package membership replaces one set of stores with another while locks are held, such as {a, b, c} with {c, d, e}. In
// between, clients use the joint set, which has all five stores and needs a quorum of both sets. [core.SetChange]
// implements the protocol; this package drives it and copies the lock values on the way. A [Follower] tracks the change
// for a running client.
//
// The safety argument is in set_change_rules.go of package core. This comment lists the limits. "The command" is
// quorum change, and the stages are those of [core.ChangeStage].
//
// # Leases that do not move
//
//   - A lease expires if its holder cannot reach a quorum of the new set.
//   - A lease with NoRenew moves only when its holder extends it. The command waits for that, or for the end of the
//     lease.
//   - A marshaled lease does not move until it is resumed. If it was marshaled before it had votes in the added
//     stores, it must be resumed before the stage joined.
//   - Votes in removed stores are left to expire. If you add a removed store again within one TTL, its leftover
//     votes can block new acquisitions of their keys, and can keep the current holders of those keys from moving
//     their leases.
//   - A client that has missed a stage can lose its leases, but catches up by itself, even after the old servers
//     are gone.
//
// # Advancing the stage
//
// Each stage needs a quorum of both sets. The command reports any unreachable stores, which are brought up to date
// when they return. A store that has missed a stage counts as unavailable until it is up to date. If one store is
// recovering from data loss while the others are briefly at different stages, too few stores may agree to form a
// quorum, and operations can fail with ErrNoQuorum.
//
// If the command is interrupted while it raises a store's counters, or that request arrives late, the store behaves
// as if it had lost its lock values. If another store is down at the same time, the command can fail, and lock
// values can be unavailable until that store returns or is replaced.
//
// # Lost stages
//
// If data loss during a change leaves less than a quorum of stores that have recorded the current stage, the stage
// may be lost. Until you run the command again, clients can then lose their leases, and their calls can wait or
// fail with ErrMismatch or ErrNoQuorum. These events have the same symptoms and remedy:
//
//   - Stores fail over to replicas that missed the end of the change.
//   - Most stores lose their data, and a client that missed the end of the change binds them to the joint set.
//   - A request of a change of MaxTTL alone is delayed until its reversal, which has the same joint set, has
//     reached opened.
//
// Running the command again cannot restore a lost stage if the old servers are gone, or if a client that still uses
// the old set has reached the emptied stores first. Repeating an abandonment cannot restore it either if the old
// stores are empty and the new servers are gone.
//
// # Abandoning and repeating
//
// At the stage joined, an abandonment must rule out that the change has reached opened. If the unreachable, empty
// and quarantined stores plus one more could form a quorum of the new set, the command needs a response from every
// old store. A change back to an earlier set can become impossible to abandon at joined, because a store that
// missed the first change looks as if it had reached opened.
//
// A delayed request from a change that you have already abandoned or reversed makes that change appear to be in
// progress.
//
// # Cases that assumption A12 excludes
//
// An outdated client is one that still uses only the old set. These cases can break the guarantees in
// docs/design/guarantees.md:
//
//   - The stores that missed the change or have lost their data since form an old quorum. They then grant locks to
//     outdated clients, and an abandonment restores the other old stores although they show opened.
//   - The change raises MaxTTL, and an outdated client is the first to use a store that has lost its data. Its
//     quarantine is too short. Current clients restart that quarantine only if they reach a store that has recorded
//     opened, and a delayed request can undo their correction.
//   - An old store and several new ones lose their data after opened and recover, while the stores that record
//     opened are unreachable. An abandonment can then wrongly succeed.
//   - A change is repeated, and a delayed request of the earlier run goes to a Redis Cluster or to a store that
//     missed that run, or a proxy replays a request for a stamp.
package membership
