package mysqlstore

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// This file identifies the server, and rejects one that could lose or hide a write unnoticed. A promoted replica may
// lack a lock that the old primary granted a moment ago, and nothing in the table shows that. Every read therefore
// reports the server's identity and start time as the epoch, and kvstore starts a quarantine when that changes.

// Only MariaDB executes the comments /*M! */, and only MySQL executes /*!80000 */.
const (
	systemSchema    = "/*M! information_schema */ /*!80000 performance_schema */"
	globalVariables = systemSchema + ".global_variables"

	// writable is part of every write, because read_only does not restrict administrators, and a write
	// to a replica can break its replication. read_only is a number or a word, depending on the version.
	writable = "CONCAT(@@read_only) IN ('0', 'OFF')"

	// statusQuery follows every read. It is a separate statement because it yields the time at which
	// it starts. Unlike NOW, UTC_TIMESTAMP is unambiguous when daylight saving time ends.
	statusQuery = "SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) t, @quorum_server, @quorum_start, " +
		"CONCAT_WS(' ', @@read_only, @@innodb_read_only, @@innodb_flush_log_at_trx_commit, @@log_bin, @@sync_binlog, @@global.server_id, " +
		"@@binlog_format, @@sql_log_bin) s LIMIT 1"

	// identify keeps in the session what is slow to read and cannot change during it. No single value
	// identifies a server: server_id is often left at its default, and a copy of a data directory has
	// the same server_uuid. Uptime is computed from the start of the statement, so the difference is exact.
	identify = "SET @quorum_server = CONCAT_WS(' ', @@hostname, @@port, (SELECT MAX(variable_value) FROM " + globalVariables +
		" WHERE variable_name IN ('server_uuid', 'server_uid'))), @quorum_start = (SELECT UNIX_TIMESTAMP() - CAST(variable_value AS SIGNED) FROM " +
		systemSchema + ".global_status WHERE variable_name = 'Uptime')"

	// awaitGroup makes the reads of a session wait for a majority of the server's replication group, if it has
	// one. A primary that is cut off from its group would otherwise serve stale data.
	awaitGroup = "SET autocommit = 1 /*!80014 , group_replication_consistency = 'BEFORE' */"

	// inspection returns the table's engine, and the variable that reveals a cluster with stale reads.
	// Percona XtraDB Cluster has no global wsrep_on, and MariaDB may name a provider that it does not use.
	inspection = "SELECT (SELECT IFNULL(engine, table_type) FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = '%s'), " +
		"(SELECT MAX(LOWER(variable_name)) FROM " + globalVariables + " WHERE variable_name = 'wsrep_on' AND variable_value = 'ON'" +
		" /*!80000 OR variable_name = 'wsrep_provider' AND variable_value <> 'none' AND LENGTH(variable_value) > 0 */" +
		" /*!80014 OR variable_name = 'group_replication_group_name' AND LENGTH(variable_value) > 0" +
		" AND @@group_replication_consistency NOT IN ('BEFORE', 'BEFORE_AND_AFTER') */" +
		" OR variable_name = 'group_replication_single_primary_mode' AND variable_value = 'OFF') LIMIT 1"

	// inspectEvery is the age at which an inspection is repeated, as part of the next read.
	inspectEvery = 5 * time.Second
)

// checkInspection rejects a cluster with stale reads, and a table that exists and is not InnoDB.
func (t *table) checkInspection(engine, cluster string) error {
	switch {
	case cluster == "group_replication_single_primary_mode":
		return unsupported("multi-primary Group Replication can return stale data; set group_replication_single_primary_mode = ON")
	case cluster == "group_replication_group_name":
		return unsupported("Group Replication can return stale data; give the store a *sql.DB with the parameter group_replication_consistency='BEFORE'")
	case cluster != "":
		return unsupported("Galera clusters, including Percona XtraDB Cluster, can return stale data (%s is set); use a server outside the cluster", cluster)
	case engine != "" && engine != "InnoDB":
		return unsupported("table %s is %s, not InnoDB, and may lose writes; run ALTER TABLE %[1]s ENGINE = InnoDB", t.name, engine)
	}
	return nil
}

// parseStatus interprets the row of statusQuery, and rejects a server that is read-only or does not replicate the store's writes.
func (t *table) parseStatus(row []string) (kvstore.Status, error) {
	micros, err := strconv.ParseInt(row[0], 10, 64)
	server, start := row[1], row[2]
	settings := strings.Fields(row[3])
	if err != nil || start == "" || len(settings) != 8 {
		return kvstore.Status{}, unsupported("the server does not report its time, uptime and settings; use MySQL 8.0 or MariaDB 10.11, or later")
	}
	on := func(value string) bool { return value != "0" && value != "OFF" }
	flush := settings[2]
	binlog, syncBinlog := on(settings[3]), settings[4]
	id := settings[5]
	switch {
	case on(settings[0]) || on(settings[1]):
		return kvstore.Status{}, fmt.Errorf("%w: the server is a read-only replica, or read_only is set; connect to the primary", quorum.ErrNotWritable)
	// After a failback without a restart, only the replicated record shows that another server granted locks.
	case binlog && settings[6] == "STATEMENT": // see writable
		return kvstore.Status{}, unsupported("binlog_format is STATEMENT, so read-only replicas would skip the store's writes; set it to ROW or MIXED")
	case binlog && !on(settings[7]):
		return kvstore.Status{}, unsupported("sql_log_bin is off, so replicas would miss the store's writes; give the store a *sql.DB without that setting")
	}
	// Only a crash loses unflushed commits, and the next run of the server has a new epoch.
	switch {
	case flush != "1" && flush != "3": // MariaDB's 3 flushes more often than 1
		t.unflushed.Store(new("innodb_flush_log_at_trx_commit is " + flush))
	case binlog && syncBinlog != "1" && flush != "3": // crash recovery rolls back what the binary log lacks
		t.unflushed.Store(new("sync_binlog is " + syncBinlog))
	default:
		t.unflushed.Store(new(""))
	}
	// A restart starts a new epoch too. A replica may have granted locks in the meantime, which nothing
	// in this server's data would show. InnoDB also lets a client read a commit just before it is flushed.
	run := server + " " + id + " " + start
	return kvstore.Status{Time: time.UnixMicro(micros), Epoch: run, Server: run}, nil
}

// blameVersion replaces an error about a statement that the server does not understand, if the server's
// version explains it.
func (s *session) blameVersion(ctx context.Context, err error) error {
	switch number(err) {
	case errNoTable, errSyntax, errUnknown, errUnknownTable, errUnknownVariable, errNotSupported, errTableDenied, errBadDatabase:
	default:
		return err
	}
	rows, failed := s.query(ctx, nil, "SELECT VERSION() LIMIT 1")
	if failed != nil || len(rows) != 1 {
		return err
	}
	version := rows[0][0]
	// MariaDB may put 5.5.5 before its own version.
	isMySQL5 := strings.HasPrefix(version, "5.") && !strings.Contains(version, "MariaDB")
	if isMySQL5 || strings.Contains(version, "TiDB") || strings.Contains(version, "Vitess") {
		return unsupported("the server's version is %s; use MySQL 8.0 or MariaDB 10.11, or later", version)
	}
	return err
}
