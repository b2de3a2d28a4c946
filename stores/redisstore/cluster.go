package redisstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
)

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
		primary, err = s.cluster.MasterForKey(ctx, p.tag)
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

// An attempt to load the first slot map has discoveryLimit. The limit doubles after every
// discoveriesPerLimit timeouts, up to maxDiscoveryDoublings times, in case the nodes are only distant.
const (
	discoveryLimit        = 250 * time.Millisecond
	discoveriesPerLimit   = 3
	maxDiscoveryDoublings = 5
)

// discoverSlots waits until the client has its first slot map. go-redis tries the addresses one by
// one in random order, so an unresponsive node can use up the whole call. Concurrent attempts would
// share one load, so each attempt has a short limit, and the next one probably starts with another node.
func (s *Store) discoverSlots(ctx context.Context) error {
	if s.discovered.Load() || len(s.cluster.Options().Addrs) < 2 {
		return nil
	}
	select {
	case s.discovering <- struct{}{}:
		defer func() { <-s.discovering }()
	case <-ctx.Done():
		return ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	for ctx.Err() == nil {
		limit := discoveryLimit << min(s.slowDiscoveries/discoveriesPerLimit, maxDiscoveryDoublings)
		timedOut, err := s.loadSlots(ctx, limit)
		if !timedOut { // a failed attempt has tried every address
			s.discovered.Store(err == nil)
			return err
		}
		s.slowDiscoveries++
	}
	return ctx.Err()
}

// loadSlots makes one attempt to load the slot map. It returns in time even if the client ignores deadlines.
func (s *Store) loadSlots(ctx context.Context, limit time.Duration) (timedOut bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	result := make(chan error, 1)
	go func() { // ends with a response, the client's timeout or Close
		_, err := s.cluster.MasterForKey(ctx, s.partitions[0].tag)
		result <- err
	}()
	select {
	case err = <-result:
		deadline, _ := ctx.Deadline() // a connection can reach it just before the context does
		return err != nil && (ctx.Err() != nil || !time.Now().Before(deadline)), err
	case <-ctx.Done():
		return true, ctx.Err()
	}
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
