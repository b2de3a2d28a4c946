package redisstore

import (
	"context"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file covers the time in which a Cluster has two primaries for a slot. An isolated primary stops once its pings
// have gone unanswered for cluster-node-timeout, and the other nodes replace it by the same rule. However, a node may
// send its next ping only after half of that timeout. For example, with the default of 15 s, a replica can be promoted
// 16 s into a partition while the old primary renews locks for another 6 s. The store therefore lengthens the
// quarantine on a promoted node by half of the timeout; see [Store.ReadStep].

// defaultNodeTimeout is the default of cluster-node-timeout. It is assumed if the server hides the setting.
const defaultNodeTimeout = 15 * time.Second

// readOverlap returns how long after the promotion of a Cluster node its predecessor may have granted locks.
func readOverlap(ctx context.Context, tx *redis.Tx) (time.Duration, error) {
	const setting = "cluster-node-timeout"
	config, err := tx.ConfigGet(ctx, setting).Result()
	if !responded(err) {
		return 0, err
	}
	if millis, err := strconv.Atoi(config[setting]); err == nil {
		return time.Duration(millis) * time.Millisecond / 2, nil
	}
	return defaultNodeTimeout / 2, nil
}
