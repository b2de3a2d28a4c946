package redisstore

import (
	"context"
	"fmt"
	"reflect"
	"runtime"
	"strings"

	"github.com/redis/go-redis/v9"
)

// unsupportedClient returns why the store cannot use a client and what to use instead, or "".
func unsupportedClient(client redis.UniversalClient) string {
	switch c := client.(type) {
	case *redis.Ring:
		return "a *redis.Ring shards keys across independent servers; create a separate store for each server with redis.NewClient"
	case *redis.MultiDBClient:
		return "each *redis.MultiDBClient selects its own active database, so two processes could hold one lock; " +
			"create a separate store for each database with redis.NewClient"
	case *redis.ClusterClient:
		if usesSentinel(c) {
			return "a client from redis.NewFailoverClusterClient presents a Sentinel deployment as a Cluster; " +
				"give the store a client from redis.NewFailoverClient, or from redis.NewUniversalClient without " +
				"RouteByLatency, RouteRandomly and IsClusterMode"
		}
	}
	return ""
}

// usesSentinel reports whether c comes from redis.NewFailoverClusterClient. Its only mark is the
// function that supplies the slots, and an application may set such a function for a real Cluster
// too. If go-redis renames the function, the first request fails instead; see [notCluster].
func usesSentinel(c *redis.ClusterClient) bool {
	slots := c.Options().ClusterSlots
	return slots != nil && strings.Contains(runtime.FuncForPC(reflect.ValueOf(slots).Pointer()).Name(), ".NewFailoverClusterClient.")
}

// isFailoverClient reports whether client comes from redis.NewFailoverClient or wraps such a client. A wrapper hides
// the client's options, but a transaction inherits them. Without keys, Watch does no I/O.
func isFailoverClient(client redis.UniversalClient) (is bool) {
	_ = client.Watch(context.Background(), func(tx *redis.Tx) error { // a Cluster client returns an error instead
		is = describesFailoverClient(tx)
		return nil
	})
	return is
}

// describesFailoverClient reports whether a connection shows the address that redis.NewFailoverClient puts in its
// client's options.
func describesFailoverClient(conn fmt.Stringer) bool {
	return strings.Contains(conn.String(), "<FailoverClient ")
}

// forEachNode calls f with client or, if that is for a Cluster, with the client of each node that it creates later.
func forEachNode(client redis.UniversalClient, f func(redis.UniversalClient)) {
	if cluster, ok := client.(*redis.ClusterClient); ok {
		cluster.OnNewNode(func(node *redis.Client) { f(node) })
		return
	}
	f(client)
}

// commandHook has the other methods of a [redis.Hook] that intercepts only single commands.
type commandHook struct{}

func (commandHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (commandHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}
