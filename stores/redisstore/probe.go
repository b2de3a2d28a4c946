package redisstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// checkMemory returns an error if any primary of the cluster is out of memory. The write probe
// reaches only the node that serves its key. Other failures of a node also affect reads, so they
// are ignored here.
func (s *Store) checkMemory(ctx context.Context, limit time.Duration) error {
	ctx, cancel := request.Bound(ctx, limit)
	defer cancel()
	err := s.forEachPrimary(ctx, func(ctx context.Context, primary *redis.Client) error {
		info := primary.Info(ctx, "memory").Val()
		used, most := infoNumber(info, "used_memory")-infoNumber(info, "mem_not_counted_for_evict"), infoNumber(info, "maxmemory")
		if most == 0 || used <= most {
			return nil
		}
		return request.Classify(fmt.Errorf("cluster node %s is out of memory; increase maxmemory or free some memory",
			primary.Options().Addr), quorum.ErrNotWritable)
	})
	if !errors.Is(err, quorum.ErrNotWritable) {
		return nil
	}
	return err
}
