//go:build linux

package mysqlstore_test

import (
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
)

func TestJobsNeedFlushedCommits(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n := f.start(t)
		n.Exec(t, "SET GLOBAL innodb_flush_log_at_trx_commit = 0")
		acceptance.Volatile{
			Open:    func(parameters string) quorum.Store { return open(t, n.DSN()+"?name=a"+parameters) },
			Setting: "innodb_flush_log_at_trx_commit is 0",
			Fix:     func() { n.Exec(t, "SET GLOBAL innodb_flush_log_at_trx_commit = 1") },
		}.Run(t)
	})
}
