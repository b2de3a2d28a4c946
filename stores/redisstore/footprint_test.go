//go:build unix

package redisstore_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// The connections follow docs/stores/redis.md. Free guards the documented round trip to acquire and to release.
func TestFootprint(t *testing.T) {
	t.Parallel()
	acceptance.Footprint{
		Opener:      redisstore.Opener(),
		Server:      testserver.Redis(t, testserver.RedisConfig("requirepass secret")).Addr,
		DSN:         func(addr string) string { return "redis://:secret@" + addr + "?name=a" },
		Connections: acceptance.ConnectionLimits{Idle: 4, Slots: 8, Loaded: 8, After: 8},
		Requests:    acceptance.RequestLimits{Free: 3, Waiting: 8, Contended: 5},
	}.Run(t)
}
