package redisstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
)

// This file routes requests in a Redis Cluster. The store's scripts are specific to one server process, so each request
// must go to the node for which they were loaded. For example, after a slot has moved from A to B, A responds with
// MOVED. The call fails and the slot map is reloaded, and a later call loads scripts for B.

// nodeOf returns the node that serves a partition. Requests use the node's own client,
// because the cluster client follows redirects and retries. An outdated slot map is safe:
// the node responds with MOVED.
func (s *Store) nodeOf(ctx context.Context, p *partition) (*node, error) {
	if s.cluster == nil {
		return s.single, nil
	}
	var primary *redis.Client
	err := s.discoverSlots(ctx)
	if err == nil {
		primary, err = s.primaryOf(ctx, p)
	}
	if err != nil {
		err, _ = s.translate(err)
		return nil, quorum.Undelivered(fmt.Errorf("find the cluster node that serves %s: %w", p.tag, err))
	}
	if known, ok := s.nodes.Load(primary); ok {
		return known.(*node), nil
	}
	known, loaded := s.nodes.LoadOrStore(primary, s.newNode(primary))
	if !loaded {
		s.dropOldNodes(ctx)
	}
	return known.(*node), nil
}

// dropOldNodes removes the nodes that no longer serve a partition. Calls in flight on them
// continue. It uses the cached slot map, because a reload could wait for a failed node.
func (s *Store) dropOldNodes(ctx context.Context) {
	primaries := map[any]bool{}
	for i := range s.partitions {
		primary, err := s.cluster.MasterForKey(ctx, s.partitions[i].tag)
		if err != nil {
			return // the next new node triggers another attempt
		}
		primaries[primary] = true
	}
	s.nodes.Range(func(primary, _ any) bool {
		if !primaries[primary] {
			s.nodes.Delete(primary)
		}
		return true
	})
}

// reloadSlots refreshes the slot map in the background if err suggests that it has changed.
// That includes timeouts, because a primary that has stopped responding sends no redirect.
func (s *Store) reloadSlots(ctx context.Context, err error) {
	if s.cluster == nil || errors.Is(err, context.Canceled) {
		return
	}
	has := func(code string) bool { return hasCode(err.Error(), code) }
	redirected := has("MOVED") || has("ASK")
	failingOver := has("READONLY") || has("CLUSTERDOWN")
	if !responded(err) || redirected || failingOver {
		s.cluster.ReloadState(ctx)
	}
}

// readNodeIDs queries a node for the IDs of all nodes of its cluster.
func (s *Store) readNodeIDs(ctx context.Context, tx *redis.Tx) error {
	//lint:ignore SA1019 CLUSTER SHARDS is not available in Redis 6.2
	slots, err := tx.ClusterSlots(ctx).Result()
	if err != nil {
		return err
	}
	var ids []string
	for _, slot := range slots {
		for _, n := range slot.Nodes {
			ids = append(ids, n.ID)
		}
	}
	slices.Sort(ids)
	all := strings.Join(slices.Compact(ids), ",")
	s.nodeIDs.Store(&all)
	return nil
}
