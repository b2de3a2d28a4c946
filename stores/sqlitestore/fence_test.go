//go:build linux || darwin

package sqlitestore

import (
	"testing"

	"github.com/quorumlock/quorum/fence"
	"github.com/quorumlock/quorum/internal/acceptance"
)

func TestFenceInSQLite(t *testing.T) {
	for _, journal := range journals {
		t.Run(journal, func(t *testing.T) {
			acceptance.FenceInDatabase(t, database(t, newPath(t), journal), fence.SQLite, "fence")
		})
	}
}
