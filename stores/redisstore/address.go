package redisstore

import (
	"context"
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"
)

// This file detects a load balancer in front of independent servers. If one client's connection reaches server A and
// another's reaches B, both can be granted the same lock, and neither sees an error.

// addressSamples is the number of connections that AddressProblem opens. It misses a balancer that
// chooses one of two servers at random about once in 2,000 times.
const addressSamples = 16

// AddressProblem reports that the store's address leads to several servers at the same time, or returns
// "". It opens new connections one after another, until it has enough or one fails. The evidence is a run ID
// that returns after a different one, which a restart or a failover does not cause.
//
// It does not test a Cluster or a Sentinel deployment, whose client selects the server itself.
func (s *Store) AddressProblem(ctx context.Context) string {
	c, direct := s.client.(*redis.Client)
	if !direct || s.sentinel {
		return ""
	}
	var runIDs []string // without consecutive duplicates
	for range addressSamples {
		probe := redis.NewClient(singleConnection(c.Options()))
		defer probe.Close() // only at the end, because a balancer may prefer the server with the fewest connections
		id := infoField(probe.Info(ctx, "server").Val(), "run_id")
		switch i := slices.Index(runIDs, id); {
		case id == "":
			return ""
		case i < 0:
			runIDs = append(runIDs, id)
		case i < len(runIDs)-1:
			return fmt.Sprintf("the address leads to several Redis servers (run IDs %.8s and %.8s), so a lock can have two holders; "+
				"use an address that reaches only one primary, and list independent servers as separate stores", id, runIDs[i+1])
		}
	}
	return ""
}
