package redisstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"
)

// This file protects renewals from an application that shares its client with the store. For example, ten workers that
// wait in BLPOP fill a pool of ten connections, so a renewal would get none and the lock would expire. go-redis has a
// second pool for pipelines, so the store then sends even a single call as a pipeline.

// exhausted reports whether every connection of the client's main pool is in use, and whether
// pipelines have a separate pool.
func exhausted(client redis.UniversalClient) (full, pipelinePool bool) {
	c, ok := client.(*redis.Client)
	if !ok {
		return false, false
	}
	stats, size := c.PoolStats(), c.Options().PoolSize
	if active := c.Options().MaxActiveConns; active > 0 {
		size = min(size, active)
	}
	return int(stats.TotalConns)-int(stats.IdleConns) >= size, stats.PipelineStats != nil
}

// bypassesMainPool reports whether calls must be sent as pipelines, because the application has
// exhausted the main pool. Unlike a second client, the pipeline pool keeps the client's hooks.
func (b *batcher) bypassesMainPool() bool {
	full, pipelinePool := exhausted(b.client)
	b.bypassing.Store(full && pipelinePool)
	return full && pipelinePool
}

// explainExhaustion adds the likely cause to the timeout of a call on the application's client.
func (s *Store) explainExhaustion(err error) error {
	contextDone := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	poolGaveUp := errors.Is(err, redis.ErrPoolTimeout) || errors.Is(err, redis.ErrPoolExhausted)
	timedOut := contextDone || poolGaveUp
	if !timedOut || s.closer != nil {
		return err
	}
	full, _ := exhausted(s.client)
	s.nodes.Range(func(_, n any) bool {
		full, _ = exhausted(n.(*node).client)
		return !full
	})
	if !full {
		return err
	}
	return fmt.Errorf("the client's connection pool is exhausted; give the store a separate client: %w", err)
}
