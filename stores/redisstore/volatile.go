package redisstore

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file finds out whether a crash would lose lock values. For example, a server that only writes snapshots restarts
// without the record of a job that completed a minute earlier, so the job would run again. The store reads the server's
// settings along with requests for values, and the Locker rejects writes that would reach only such servers.

// AllowVolatile permits lock values and [quorum.Locker.Once] on a server that has neither an append-only
// file nor a replica. After a crash, values can then be missing or stale, and completed jobs can run again.
func AllowVolatile() Option {
	return func(s *Store) error {
		s.allowVolatile = true
		return nil
	}
}

// persistence is a reading of whether a node keeps its data through a crash.
type persistence struct {
	volatile bool
	readAt   time.Time
}

// persistenceMaxAge is the age at which a reading is repeated. CONFIG SET and replicas can change it at any time.
const persistenceMaxAge = time.Second

// Volatile returns why a crash of the server, or of a primary of the cluster, would lose lock values, or "".
// known is true once SwapValue has succeeded.
func (s *Store) Volatile() (reason string, known bool) {
	if !s.checksPersistence() {
		return "", true
	}
	consider := func(_, n any) bool {
		p := n.(*node).persistence.Load()
		known = known || p != nil
		if p != nil && p.volatile {
			reason = "the server has no append-only file and no connected replica: run CONFIG SET appendonly yes, and only then add that to redis.conf"
		}
		return true
	}
	if s.single != nil {
		consider(nil, s.single)
	}
	s.nodes.Range(consider)
	return reason, known
}

func (s *Store) checksPersistence() bool { return !s.allowVolatile && s.runID == "" }

// sendWithPersistence sends cmds, and reads the node's persistence in the same round trip if that is due.
// The queries come first, so the node has responded to them if it has responded to any of cmds.
func (n *node) sendWithPersistence(ctx context.Context, cmds []*redis.Cmd) {
	last := n.persistence.Load()
	current := last != nil && time.Since(last.readAt) < persistenceMaxAge
	if current || !n.store.checksPersistence() {
		n.batcher.sendNow(ctx, cmds)
		return
	}
	disk, replication := redis.NewCmd(ctx, "info", "persistence"), redis.NewCmd(ctx, "info", "replication")
	n.batcher.sendNow(ctx, append([]*redis.Cmd{disk, replication}, cmds...))
	// A server that rejects everything, as while a script blocks it, has not hidden its settings.
	serving := slices.ContainsFunc(cmds, func(c *redis.Cmd) bool { return c.Err() == nil })
	if serving || (disk.Err() == nil && replication.Err() == nil) {
		n.persistence.Store(&persistence{volatile: isVolatile(textOf(disk), textOf(replication)), readAt: time.Now()})
	}
}

// textOf returns "" for a query that the server has rejected.
func textOf(cmd *redis.Cmd) string {
	text, _ := cmd.Text()
	return text
}

// isVolatile interprets two sections of INFO. A server that hides them is trusted. Snapshots do not count,
// because they are minutes old, and neither does a replica that is still receiving its first copy.
func isVolatile(disk, replication string) bool {
	hidesReplicas := infoNumber(replication, "connected_slaves") > 0 && infoField(replication, "slave0") == ""
	hasReplica := hidesReplicas || strings.Contains(replication, "state=online")
	return infoField(disk, "aof_enabled") == "0" && infoField(replication, "role") == "master" && !hasReplica
}
