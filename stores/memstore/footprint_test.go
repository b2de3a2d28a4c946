//go:build unix

package memstore_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/memstore"
)

// Free is exact, because docs/reference/performance.md guarantees one round trip each to acquire and release.
func TestFootprint(t *testing.T) {
	t.Parallel()
	acceptance.Footprint{
		Opener:   memstore.Opener(),
		DSN:      func(string) string { return "memory://a" },
		Requests: acceptance.RequestLimits{Free: 2, Waiting: 5, Contended: 2 * 3},
	}.Run(t)
}
