package redisstore

import "testing"

func TestOnlyAServerThatShowsNoPersistenceIsVolatile(t *testing.T) {
	const alone, replicating = "role:master\r\nconnected_slaves:0\r\n", "role:master\r\nconnected_slaves:1\r\n"
	for name, test := range map[string]struct {
		disk, replication string
		want              bool
	}{
		"snapshots only":       {"aof_enabled:0\r\n", alone, true},
		"append-only file":     {"aof_enabled:1\r\n", alone, false},
		"replica":              {"aof_enabled:0\r\n", replicating + "slave0:ip=h,port=1,state=online,offset=1,lag=0\r\n", false},
		"replica without data": {"aof_enabled:0\r\n", replicating + "slave0:ip=h,port=1,state=wait_bgsave,offset=0,lag=0\r\n", true},
		"former replica":       {"aof_enabled:0\r\n", alone + "repl_backlog_active:1\r\n", true},
		"unlisted replica":     {"aof_enabled:0\r\n", replicating, false},
		"hidden persistence":   {"", alone, false},
		"hidden replication":   {"aof_enabled:0\r\n", "", false},
	} {
		if got := isVolatile(test.disk, test.replication); got != test.want {
			t.Errorf("%s: isVolatile = %v", name, got)
		}
	}
}
