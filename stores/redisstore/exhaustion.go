package redisstore

import (
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file protects renewals from an application that shares its client with the store. For example, ten workers that
// wait in BLPOP fill a pool of ten connections, so a renewal would get none and the lock would expire. The store then
// sends even a single call as a pipeline, for which go-redis has a second pool. If that is full too, it uses a spare client
// with the same options. That is the last resort, because go-redis cannot copy a client's hooks. Scripts are never loaded
// through it and contain the server's run ID, so it cannot vote on another server, even if a hook redirects connections.

// configured is a *redis.Client, or a wrapper that reveals its options.
type configured interface {
	Options() *redis.Options
	PoolStats() *redis.PoolStats
}

// route returns the client for the next request, and whether only its pipelines can get a connection.
func (b *batcher) route() (_ redis.UniversalClient, pipelinesOnly bool) {
	if b.owned {
		return b.client, false
	}
	stats := b.client.PoolStats()
	c, known := b.client.(configured)
	if !known {
		return b.client, stats.PipelineStats != nil
	}
	o, busy := c.Options(), int(stats.TotalConns)-int(stats.IdleConns)
	if busy < o.PoolSize && (o.MaxActiveConns <= 0 || busy < o.MaxActiveConns) {
		return b.client, false
	}
	if size, busy := pipelinePoolUsage(c); stats.PipelineStats != nil && busy < size {
		return b.client, true
	}
	return b.spare.get(o), false
}

// spareClient is closed when it has been unused for trustWindow, so its connections need no test.
type spareClient struct {
	mu     sync.Mutex
	client *redis.Client
	expiry *time.Timer
}

func (s *spareClient) get(o *redis.Options) *redis.Client {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client != nil && s.expiry.Stop() {
		s.expiry.Reset(trustWindow)
	} else {
		c := separateClient(o, 2*maxWorkers)
		s.client, s.expiry = c, time.AfterFunc(trustWindow, func() { _ = c.Close() }) // ends immediately
	}
	return s.client
}

// close fails the requests in progress.
func (s *spareClient) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client != nil && s.expiry.Stop() {
		_ = s.client.Close()
	}
	s.client = nil
}
