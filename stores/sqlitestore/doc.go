// Package sqlitestore implements [quorum.Store] in a SQLite database, for the processes of one
// machine.
//
//	store, err := sqlitestore.Open(ctx, "host", "/var/lib/report/locks.db")
//
// [Open] creates a dedicated database with the driver modernc.org/sqlite. [New] accepts an
// existing *sql.DB with any driver. To open a store from a DSN, see [Opener].
//
// # Requirements
//
// The store requires Linux or macOS, SQLite 3.37 or later, and a file on a local file system. On
// other platforms New returns [quorum.ErrUnsupported]. SQLite's locking may not work on a network file
// system; see [Store.Advice]. All processes must see the same boot ID and uptime, as containers on
// one kernel do unless they have separate time namespaces. They need permission to read and write
// the file, and to create files in its directory.
//
// Use a dedicated file. SQLite allows one write transaction at a time, so no lock can be acquired
// or renewed while your application has one open. A blocked call fails at its timeout with an
// error that names the cause.
//
// # TTLs and requests
//
// TTLs are exact, from 10 ms, and use the machine's uptime, including suspend time. Changing the
// wall clock does not affect expiry. The lock of a killed process is free after its TTL. A reboot
// frees all locks, and fencing tokens continue to increase.
//
// Each call is one transaction. In WAL mode, which Open selects for a new file, only about one
// call every five minutes waits for the disk. In other journal modes, every call syncs several
// times and waits for readers.
//
// Waiters are served in arrival order. A waiter in another process polls the lock's row at a tenth
// of the time since its last change, from 5 ms to 250 ms.
//
// # Stored data
//
// The table quorum_lock has one row per key, and quorum_record has one row for the store. To
// release a lock manually, delete its row:
//
//	DELETE FROM quorum_lock WHERE name = 'NAME'
//
// A trigger preserves the counter, so tokens keep increasing. Idle rows are deleted about ten
// minutes after their last use. Writing the first lock value (see quorum.Lease.SetValue) creates a
// third table, quorumvalue.
//
// # Precautions
//
//   - Do not remove the -wal and -shm files. Processes that have the database open would fail
//     from their next call and lose their locks.
//   - Do not open the database file directly, for example to copy it. Closing any descriptor
//     releases the process's SQLite locks on the file. Use VACUUM INTO instead.
//   - Do not create hard links to the file. They are rejected, because SQLite locates the journal
//     by the file's name.
//
// # Data loss
//
// A new file may replace one that was deleted while locks were held, so it is quarantined for
// MaxTTL or until Locker.Init. The exception is the first file ever created in a directory, if
// Open creates it. A copied or replaced file is also quarantined, and processes that have the old
// file open get an error.
//
// Restoring a backup over the file, with .restore or cp, is not detected. Report it with quorum
// init --forgotten or Locker.Forgotten. With PRAGMA synchronous = OFF, a power failure may corrupt
// the file. On macOS, the same applies if other connections write without PRAGMA fullfsync.
package sqlitestore
