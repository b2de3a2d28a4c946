// Package mysqlstore implements [quorum.Store] in one InnoDB table of MySQL 8.0 or MariaDB 10.11, or
// later. Use [Opener] for DSNs, or [New] for an existing *sql.DB. The store is built on
// [kvstore], which describes its requests and limits.
//
// # Table and privileges
//
// [Store.Setup] runs the following statement, which needs the CREATE privilege:
//
//	CREATE TABLE IF NOT EXISTS `quorum_locks` (
//		id VARBINARY(64) NOT NULL PRIMARY KEY, version VARBINARY(32) NOT NULL, value MEDIUMBLOB NOT NULL
//	) ENGINE = InnoDB
//
// Once the table exists, a client needs only:
//
//	GRANT SELECT, INSERT, UPDATE, DELETE ON quorum_locks TO app
//
// # Deployments
//
// The server must be the only writable one. Requests to a read-only server fail with
// [quorum.ErrNotWritable]. They fail with [quorum.ErrUnsupported] on Galera, with multi-primary Group
// Replication, if binlog_format is STATEMENT or sql_log_bin is off, and if the table lacks the engine,
// primary key or column types above. With single-primary Group Replication, a *sql.DB that is passed to
// [New] must have the parameter group_replication_consistency='BEFORE'.
//
// A statement fails after waiting about a second for another session's lock, such as the table lock of
// mysqldump without --single-transaction.
//
// A promoted replica may lack recent writes, so it is quarantined. So is a server that has
// restarted, because a replica may have granted locks in the meantime. A table that was restored from a
// dump is recognized by its creation time, and is also quarantined. On MariaDB, RENAME TABLE can change
// that time too, and so can chown or chmod on the table's files. See docs/stores/mysql.md.
//
// # Requests
//
// An uncontended acquisition, renewal or release takes one round trip. Acquiring a key that another
// client used last takes two, and a release takes four if the holder has not seen the first waiter.
//
// The store opens one connection at a time. If new ones fail or hang, as after a password rotation, requests
// share the open ones. If the load exceeds what those can serve, calls time out and leases can be lost.
package mysqlstore
