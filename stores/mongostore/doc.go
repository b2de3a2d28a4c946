// Package mongostore implements [quorum.Store] in one collection of a MongoDB replica set, version
// 5.0 or later. Use [New] with your own client, or [Opener] for DSNs. docs/stores/mongodb.md lists the
// supported deployments and the required privileges.
//
// # Safety
//
// The store sends its own commands, so the client's read preference and concerns do not apply, and
// neither does a session or transaction in the caller's context.
//
//   - A write is executed at most once, on the primary, and waits until a majority has journaled it.
//   - A read returns the snapshot at the timestamp of a write that the same call has committed. That
//     snapshot contains every write that was acknowledged before the call, and nothing that can be
//     rolled back. A call that has nothing to write updates a barrier document, which a deposed
//     primary cannot commit. The read concern "linearizable" would cover only one document, and is
//     not durable if writeConcernMajorityJournalDefault is false.
//   - A poll may instead use the read concern "local". Its result only wakes a waiter and supplies the
//     expected version for a conditional write, so it may be outdated or rolled back.
//   - A failed condition commits nothing, so a deposed primary can report one. It stands only if a
//     read confirms it.
//   - The time and the epoch come from the primary, after the read. An election loses no data and
//     keeps the epoch, but changes the clock; see [ClockSkew]. A forced reconfiguration can lose
//     acknowledged writes, and changes the epoch. So does any reconfiguration that takes the
//     configuration version to the next multiple of 10,000.
//   - The collection's UUID is also read after the read. A restored dump has a new one, unless it is loaded
//     into the existing collection or with --preserveUUID, and so starts a quarantine.
//
// If minSnapshotHistoryWindowInSeconds is below a few seconds, requests can fail with SnapshotTooOld. If
// writeConcernMajorityJournalDefault is false, a read-only user may see a write that a crash later loses.
//
// # Requests
//
// Without conflicts, an acquisition or a renewal takes a write, a find, a hello and a listCollections, and a
// release takes only the write. An inspection takes the same four requests, and writes the barrier document. So does
// a poll, but without the listCollections. Each of these operations waits for one majority commit. Most polls within
// 100 ms of a hello take only a find.
//
// A client monitors each member over two connections, and opens up to 32 more to the primary. The driver
// can ignore the primary of a rebuilt replica set, so a store from [Opener] replaces its client after
// 20 s without a primary.
package mongostore
