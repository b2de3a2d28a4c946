package redisstore

import (
	"context"
	"fmt"

	"github.com/redis/go-redis/v9"

	lanes "github.com/quorumlock/quorum/internal/storekit/batch"
)

// Requests for values and records come in bursts. For example, a client copies 32 values at a time after a restart. With
// a connection each, they would exhaust the server's maxclients, and in the batcher's queue they would delay renewals.
// They therefore share pipelines of their own, on the connections that the batcher leaves.

// recordLanes is the number of concurrent pipelines for values and records.
const recordLanes = 2

// recordBatcher combines lists of commands, which receive their own results.
type recordBatcher = lanes.Batcher[[]*redis.Cmd, struct{}]

// sendRecords sends cmds in one round trip. After an error, their outcome is unknown, and the caller
// must not read them.
func (n *node) sendRecords(ctx context.Context, cmds []*redis.Cmd) error {
	_, err := n.records.Do(ctx, "", cmds)
	return err
}

// sendLane sends the commands of several callers in one pipeline.
func (n *node) sendLane(ctx context.Context, calls []*lanes.Call[[]*redis.Cmd, struct{}]) {
	defer func() {
		if p := recover(); p != nil {
			for _, c := range calls {
				c.Err = fmt.Errorf("the client panicked: %v", p)
			}
		}
	}()
	pipe := n.client.Pipeline()
	for _, c := range calls {
		for _, cmd := range c.Request {
			_ = pipe.Process(ctx, cmd)
		}
	}
	_, err := pipe.Exec(ctx)
	n.batcher.trust.note(err)
}
