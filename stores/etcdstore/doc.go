// Package etcdstore implements [quorum.Store] on an etcd cluster.
//
//	client, err := clientv3.New(clientv3.Config{
//		Endpoints:         []string{"10.0.0.1:2379"},
//		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second,
//	})
//	...
//	store, err := etcdstore.New("a", client)
//
// A cluster counts as one store, however many members it has. A three-member cluster
// survives the loss of a machine, and a quorum of three clusters survives the loss of
// a cluster. To open a store from a DSN, see [Opener].
//
// # Requirements
//
// The store needs etcd 3.5.13 or later, and is tested with 3.7.3. [Store.Advice] reports
// older versions, alarms, missing compaction, a nearly full database and etcd's gRPC proxy,
// which is not supported. With authentication enabled, the user needs:
//
//	readwrite on the keys that begin with the prefix and a slash
//
// Set --auto-compaction-retention, for example to 5m; it is off by default. Without
// compaction, a contended lock slows down with every past waiter, and the database
// eventually reaches its quota and rejects all writes, including releases.
//
// Give each cluster a unique --initial-cluster-token. Stores are identified by their
// cluster ID, so two clusters with default settings are mistaken for the same server.
//
// With password authentication, etcd checks the password whenever the store opens a
// keep-alive stream, which takes about 50 ms of CPU at the default --bcrypt-cost. Streams
// are reused until they have been idle for 15 seconds. Client certificates avoid this cost.
//
// # TTLs
//
// A vote is a key attached to an etcd lease. TTLs are rounded up to whole seconds, and
// a server with default settings grants at least 2 s. The lock of a crashed holder is
// free up to a second after its TTL. It takes longer if thousands of leases expire
// together, because etcd revokes at most 1,000 per second. A leader election restarts all
// leases, which delays expiry.
//
// A defect in etcd can end a lock early: a leader that resumes after a pause longer than the
// TTL may revoke leases that its successor has renewed. Fencing tokens still increase.
//
// # Requests
//
// etcd cannot run client code. The store therefore reads a lock's state, decides locally,
// and writes the result in a transaction that verifies what was read. Conflicts are retried
// within the call timeout and are never reported as contention. Concurrent writes to
// different locks share one transaction and one Raft entry.
//
// Acquire takes one round trip if the client can predict the lock's state and reuse the
// lease of an earlier lock, and two otherwise. Extend and Release normally take one. They
// take two if another process acquired or renewed the vote, as does a Release by a reader or after
// the front of the queue has changed. A wrong prediction costs a third round trip, as does
// a waiter that joins while a lock is held after a predicted acquisition. An Extend to a longer
// TTL takes three, because it moves the vote to a new lease.
//
// Every acquisition updates the lock's token counter and renews a lease. Each lock needs its own
// lease and keep-alive message, because renewing a shared lease would keep abandoned locks alive.
//
// Waiters are served in arrival order, and watches notify them of their turn. Passing a lock on
// takes a read of the queue and two sequential writes, the release and the next acquisition.
// concurrency.Mutex waits only for the release.
//
// A request that a member rejects because it has no leader is repeated on the next endpoint.
// If a member fails or has not responded within a fifth of the call timeout, the store also
// sends a copy of the request. At most one copy of a write commits. If a copy of an acquisition
// may still arrive, the release writes a tombstone, which takes two more round trips.
//
// After a request times out or a later copy overtakes it, the store makes the client reconnect
// by resetting its endpoints, at most once every five seconds. Other requests on the client are
// not affected. Silent watches are probed after 10 to 15 seconds.
//
// # Stored keys
//
// With the default prefix, the store uses these keys:
//
//	quorum/record               the quorum configuration and the token high-water mark
//	quorum/quarantine           exists until a quarantine expires
//	quorum/stopwatch            measures the time since the last quarantine
//	quorum/name/NAME/vote       the exclusive holder; delete it to free the lock manually
//	quorum/name/NAME/read/ID    a reader
//	quorum/name/NAME/count      the last fencing token; never delete it manually
//	quorum/name/NAME/wait/ID    a waiter
//	quorum/name/NAME/queue      the waiters that use the first release of this package
//	quorum/name/NAME/tomb/ID    a tombstone, which rejects delayed requests after a release
//	quorum/name/NAME/forced/ID  an owner that lost the lock by force
//	quorum/value/NAME           the lock value
//	quorum/values               whether values may have been lost
//	quorum/sweep/name           the progress of the cleanup of counters
//	quorum/sweep/value          the progress of the cleanup of values
//
// Slashes and percent signs in NAME are escaped as %2F and %25. All keys of a lock except
// its counter expire with a lease. Clients delete idle counters within about twenty
// minutes, and values after 30 days. So that short-lived processes contribute, a store's
// first Release or its Close may wait for one page of cleanup, for at most 250 ms each for
// counters and values.
//
// # Data loss
//
// etcd writes to disk before it responds, so a restart loses nothing. After a cluster is
// wiped or restored from a backup, the store is quarantined for MaxTTL and then continues
// with higher fencing tokens; see [quorum.HighWater]. A new cluster looks the same, so run
// quorum init or Locker.Init to skip the wait.
//
// Only a running client can detect a restored backup, by a revision or a counter that has
// decreased. Detection is not guaranteed, so always declare a restore with
// quorum init --forgotten or Locker.Forgotten.
package etcdstore
