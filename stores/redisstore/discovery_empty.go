package redisstore

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// This file handles an empty slot map. go-redis loads its map from a random node about once a minute, and
// accepts the empty one of a node that was removed from the cluster or has lost its nodes.conf. It then fails
// all requests until its next load.
//
// A hook on the nodes could reject such a map, but not in the application's client. Without CLUSTER SHARDS,
// go-redis would also report the lack of that command in place of the hook's error.

// maxEmptyMaps limits the loads of one call. If half of the known nodes have no slots, all of those loads
// miss the others in one of 16 million calls.
const maxEmptyMaps = 24

var errNoSlots = errors.New("the nodes that responded serve no slots; create the cluster, " +
	"or replace the address of any node that was removed from its cluster")

// primaryOf returns the client of the primary that serves a partition. It uses the cached slot map unless
// that is empty.
func (s *Store) primaryOf(ctx context.Context, p *partition) (*redis.Client, error) {
	primary, err := s.cluster.MasterForKey(ctx, p.tag)
	mapIsEmpty := err != nil && strings.Contains(err.Error(), "cluster has no nodes") // go-redis does not export the error
	if !mapIsEmpty {
		return primary, err
	}
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	if err := s.forEachPrimary(ctx, func(context.Context, *redis.Client) error { return nil }); err != nil {
		return nil, err
	}
	return s.cluster.MasterForKey(ctx, p.tag)
}

// forEachPrimary reloads the slot map until it is not empty, and calls f concurrently for its primaries.
// It never succeeds without calling f, so that a scan cannot mistake an empty map for an empty store.
func (s *Store) forEachPrimary(ctx context.Context, f func(context.Context, *redis.Client) error) error {
	for range maxEmptyMaps {
		var called atomic.Bool
		err := s.cluster.ForEachMaster(ctx, func(ctx context.Context, primary *redis.Client) error {
			called.Store(true)
			return f(ctx, primary)
		})
		if err != nil || called.Load() {
			return err
		}
		if err := ctx.Err(); err != nil { // ForEachMaster falls back to the cached map
			return err
		}
	}
	return errNoSlots
}
