package redisstore

import (
	"context"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file covers the time in which a Cluster has two primaries for a slot. An isolated primary stops once a ping has
// gone unanswered for cluster-node-timeout, and it may send that ping only after half of the timeout. CLUSTER FAILOVER
// FORCE or TAKEOVER can replace it immediately. For example, with the default of 15 s, the old primary can renew locks
// for 22.5 s after such a promotion. The store therefore lengthens the quarantine on a promoted node by 1.5 times the
// timeout; see [Store.ReadStep].
//
// That does not cover a primary that is frozen until after its replacement, because it serves requests before it
// notices. Only [WaitReplicas] does. It is not the default, because a shard with one replica would stop after a failover.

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
		return time.Duration(millis) * time.Millisecond * 3 / 2, nil
	}
	return defaultNodeTimeout * 3 / 2, nil
}
