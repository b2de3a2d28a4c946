package redisstore

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file loads a Cluster client's first slot map, which says which node serves each key. go-redis queries its seeds,
// the configured addresses, one by one in random order. If one of three seeds accepts connections but never responds, a
// third of all new clients would spend their whole first call waiting for it. The store therefore abandons a slow
// attempt and starts another, which probably begins with another seed.

// discoverSlots waits until the client has its first slot map. It makes one attempt at a time, because go-redis
// would let concurrent attempts share one load.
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
	err := s.loadFirstSlots(ctx)
	if err == nil {
		s.discovered.Store(true)
	}
	return err
}

// loadFirstSlots makes attempts until one completes.
func (s *Store) loadFirstSlots(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	attempt := s.loadSlotsBriefly
	if s.closer != nil { // only the store's own client has a seedHook
		attempt = newSeedQueries(s.cluster.Options().Addrs, s.loadSlots).attempt
	}
	for ctx.Err() == nil {
		if abandoned, err := attempt(ctx); !abandoned { // a failed attempt has tried every seed
			return err
		}
	}
	return ctx.Err()
}

// loadSlots makes the client load a slot map if it has none, or an empty one.
func (s *Store) loadSlots(ctx context.Context) error {
	_, err := s.primaryOf(ctx, &s.partitions[0])
	if errors.Is(err, redis.ErrClusterTopologyUnhealthy) { // the map is loaded, and other primaries may work
		return nil
	}
	return err
}

// An attempt on the application's client has discoveryLimit. The limit doubles after every
// discoveriesPerLimit timeouts, up to maxDiscoveryDoublings times, in case the nodes are only distant.
const (
	discoveryLimit        = 250 * time.Millisecond
	discoveriesPerLimit   = 3
	maxDiscoveryDoublings = 5
)

// loadSlotsBriefly makes one attempt on the application's client. It returns in time even if the client
// ignores deadlines, but the next attempt then joins the same load.
func (s *Store) loadSlotsBriefly(ctx context.Context) (abandoned bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, discoveryLimit<<min(s.slowDiscoveries/discoveriesPerLimit, maxDiscoveryDoublings))
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- s.loadSlots(ctx) }() // ends with a response, the client's timeout or Close
	select {
	case err = <-result:
		deadline, _ := ctx.Deadline() // a connection can reach it just before the context does
		if err == nil || (ctx.Err() == nil && time.Now().Before(deadline)) {
			return false, err
		}
	case <-ctx.Done():
	}
	s.slowDiscoveries++
	return true, nil
}
