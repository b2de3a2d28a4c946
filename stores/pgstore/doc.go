// Package pgstore implements [quorum.Store] on PostgreSQL, through a pgx pool or any
// *sql.DB.
//
//	pool, err := pgxpool.New(ctx, "postgres://app@10.0.0.1/locks")
//	...
//	store, err := pgstore.New("a", pool)
//	...
//	err = store.Setup(ctx) // once for each database
//
// To open a store from a DSN, see [Opener].
//
// A server has one vote, however many databases and schemas it has. Servers are
// distinguished by their system identifier, so each needs its own initdb; copies of one
// data directory count as one server.
//
// # Requirements
//
// The store requires PostgreSQL 14 or later, and is tested on 15 and 18. It detects data
// loss with pg_control_system, pg_current_wal_flush_lsn, pg_walfile_name and
// pg_postmaster_start_time. If a service withholds one of them, calls fail with
// [quorum.ErrUnsupported].
//
// [Store.Setup] needs CREATE on the database, or a schema that its user owns. Other users
// need:
//
//	USAGE on the schema
//	SELECT, INSERT and UPDATE on its three tables
//	DELETE on the tables lock and value
//	EXECUTE on its functions, which is granted by default
//
// The default isolation level should be read committed. At higher levels the store retries
// serialization failures.
//
// A pooler in transaction mode, such as PgBouncer, is supported. The store holds no advisory
// lock or open transaction, and prepares statements only on direct connections. Such a
// pooler does not deliver notifications, which [Store.Watch] reports; see [ListenOn].
//
// A long transaction elsewhere, such as pg_dump's, retains old row versions. Frequently used
// locks slow down until it ends.
//
// # Requests
//
// TTLs are exact, from 1 ms, and use the server's clock.
//
// Each request is one statement that calls a function on the server, and one round trip.
// Concurrent requests for different keys share a statement and a commit; one whose row is
// locked at that moment is sent again separately. pgx adds a round trip to test a connection
// that has been idle for a second. If that test takes half of the call's timeout, the store
// also tries another connection.
//
// Votes commit synchronously, even if synchronous_commit is off. Releases and queue entries
// need not, because losing one in a crash only delays a waiter.
//
// Waiters are served in arrival order. The server keeps a queue for each lock and announces
// turns with NOTIFY, which each store receives on one dedicated connection.
//
// Each health check makes the server write a temporary file of about 70 kB, to detect a full
// disk. The server counts it in pg_stat_database and logs it if log_temp_files is that low.
//
// # Stored data
//
// Setup creates a schema, "quorum" by default, with functions and three tables:
//
//	quorum.lock      one row per key: its token counter, holders and waiters
//	quorum.record    one row: the server's identity, high-water mark and quarantine
//	quorum.value     one row per lock value; see quorum.Lease.SetValue
//
// Functions whose names end in _v2 are optional fast paths, and ticket_v3 makes the order of
// waiters independent of the clock. Clients with and without them can share a schema;
// [Store.Hints] reports those that are missing.
//
// To release a lock manually, delete its row:
//
//	DELETE FROM quorum.lock WHERE name = 'NAME'
//
// A trigger preserves the counter and the queue, and notifies waiters. TRUNCATE counts as
// data loss. A row becomes idle ten minutes plus a TTL after its last use. Clients delete
// idle rows in proportion to those that they insert, and autovacuum reclaims the space.
//
// # New servers
//
// A new schema cannot be distinguished from one that was dropped while locks were held. It
// is therefore quarantined for MaxTTL, or until quorum init or Locker.Init. It votes
// immediately if no lock can remain: the server has run for MaxTTL plus a minute, and Setup
// ran that long ago or nothing has been written since a checkpoint that long ago.
//
// # Restarts, failover and restores
//
// A restart loses no vote, unless fsync is off. In that case the store is quarantined for
// MaxTTL from the first request after the restart. This includes each wake-up of a service that
// scales to zero and runs with fsync off.
//
// A promoted standby or a restored backup may lack votes. The store detects the former by
// its timeline, and the latter by a log position before one that a client has seen. It is
// then quarantined for MaxTTL, and resumes with higher fencing tokens; see
// [quorum.HighWater]. If no running client has seen a later position, report a restore with
// quorum init --forgotten or Locker.Forgotten.
//
// Running clients follow a failover, including those on a pool that the application
// supplies. The store closes connections to a read-only server, resets the pool when the
// server changes, and opens up to two temporary connections while a silent server blocks a
// pgx pool. With pgx, an active store also opens a brief connection every half MaxTTL to see
// where its address leads. The old primary must still be stopped or made read-only, or two
// servers would share one vote.
package pgstore
