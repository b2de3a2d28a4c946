package redisstore_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

func TestExhaustedPool(t *testing.T) {
	t.Parallel()
	// exhausted returns a store whose client's only connection is taken once hold has returned.
	exhausted := func(t *testing.T, pipelinePool int, hold func(*redisstore.Store)) *redisstore.Store {
		c := redis.NewClient(&redis.Options{
			Addr: testserver.Redis(t).Addr, MaxRetries: -1, ContextTimeoutEnabled: true, PoolSize: 1, PipelinePoolSize: pipelinePool,
		})
		t.Cleanup(func() { _ = c.Close() })
		s := store(t, c)
		declareNew(t, s)
		hold(s)
		taken := c.Conn()
		t.Cleanup(func() { _ = taken.Close() })
		if err := taken.Ping(t.Context()).Err(); err != nil {
			t.Fatal(err)
		}
		return s
	}
	r := request("k", owner())
	t.Run("keeps the lock", func(t *testing.T) {
		s := exhausted(t, 0, func(s *redisstore.Store) { mustAcquire(t, s, r) })
		acceptance.MustExtend(t, s, r)
		redisstore.Idle(s) // the store now tests its connections first
		acceptance.MustExtend(t, s, r)
		mustRelease(t, s, r)
	})
	t.Run("is named without a pipeline pool", func(t *testing.T) {
		s := exhausted(t, -1, func(s *redisstore.Store) { mustAcquire(t, s, r) })
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := s.Extend(ctx, r); err == nil || !strings.Contains(err.Error(), "pool is exhausted") {
			t.Errorf("Extend = %v, want an error that names the exhausted pool", err)
		}
	})
}
