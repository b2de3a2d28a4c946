//go:build linux

package pgstore_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/internal/testserver"
)

func TestReadOnlyServerIsUnavailable(t *testing.T) {
	t.Parallel()
	node := testserver.Postgres(t)
	admin := pool(t, node.URL())
	readOnly := func(value string) func() {
		return func() {
			run(t, admin, "alter system set default_transaction_read_only = "+value)
			run(t, admin, "select pg_reload_conf()")
		}
	}
	acceptance.Unwritable{Store: store(t, pool(t, node.URL())), Remedy: "read-only", Reject: readOnly("on"), Accept: readOnly("off")}.Run(t)
}
