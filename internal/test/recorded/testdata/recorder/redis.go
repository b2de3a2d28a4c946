package main

import (
	"fmt"
	"log"
	"maps"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum/stores/redisstore"
)

// Each item is a command that restores a key or its TTL.
func record(dsn string) {
	c := redis.NewClient(must(redis.ParseURL(dsn)))
	notes["run"] = must(c.InfoMap(ctx, "server").Result())["Server"]["run_id"]
	recordStore(open(redisstore.Opener(), dsn), func() (items [][]string) {
		for _, key := range slices.Sorted(slices.Values(must(c.Keys(ctx, "*").Result()))) {
			switch kind := must(c.Type(ctx, key).Result()); kind {
			case "string":
				items = append(items, []string{"SET", key, must(c.Get(ctx, key).Result())})
			case "hash":
				hash := must(c.HGetAll(ctx, key).Result())
				for _, field := range slices.Sorted(maps.Keys(hash)) {
					items = append(items, []string{"HSET", key, field, hash[field]})
				}
			case "zset":
				for _, z := range must(c.ZRangeWithScores(ctx, key, 0, -1).Result()) {
					items = append(items, []string{"ZADD", key, fmt.Sprintf("%.0f", z.Score), z.Member.(string)})
				}
			default:
				log.Panicf("cannot record %q, which is a %s", key, kind)
			}
			if ttl := must(c.PTTL(ctx, key).Result()); ttl > 0 {
				items = append(items, []string{"PEXPIRE", key, fmt.Sprint(ttl.Milliseconds())})
			}
		}
		return items
	})
}
