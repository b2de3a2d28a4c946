//go:build unix

package mysqlstore_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/mysqlstore"
)

// Slots, Loaded, After and Free follow the connections in docs/stores/mysql.md and the round trips in the package comment.
func TestFootprint(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		server := f.shared(t)
		user, dsn := account(t, server, newName(), "")
		server.Exec(t, "GRANT ALL ON locks.* TO "+user)
		acceptance.Footprint{
			Opener:      mysqlstore.Opener(),
			Server:      server.Addr,
			DSN:         func(addr string) string { return strings.Replace(dsn, server.Addr, addr, 1) },
			Connections: acceptance.ConnectionLimits{Idle: 4, Slots: 3, Loaded: 16, After: 16},
			Requests:    acceptance.RequestLimits{Free: 3, Waiting: 30, Contended: 8},
		}.Run(t)
	})
}
