package redisstore

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// Clients with [VoteAfterRestart] use separate keys. If one process sets that option and another does not, both can
// hold the lock "job" without any error. This file detects that and warns about it.

// unguardedSuffix is appended to the prefix by [VoteAfterRestart].
const unguardedSuffix = "-unguarded"

// recordInterval is the longest time for which requests leave a record unchanged: two steps.
const recordInterval = 10 * time.Minute

// splitCheck reads the record of the other prefix, which its clients keep up to date.
type splitCheck struct {
	advice string
	record string      // the key of the other prefix's record; in a cluster, that of its first partition
	found  atomic.Bool // the other prefix was in use at the last check
	denied atomic.Bool // the user may not read the record; further attempts would fill the ACL log
}

// init takes the prefix without the suffix, and the suffix if the store uses it.
func (c *splitCheck) init(prefix, suffix string, cluster bool) {
	other := prefix
	if suffix == "" {
		other += unguardedSuffix
	}
	c.record = "{" + other + "}:record"
	if cluster {
		c.record = "{" + other + ":0}:record"
	}
	c.advice = fmt.Sprintf("clients disagree about vote_after_restart and do not exclude each other: this one uses the prefix %s, "+
		"and another has used %s within the last ten minutes; set vote_after_restart in all clients or in none, "+
		"or give unrelated locks another prefix", prefix+suffix, other)
}

// queue adds the check to a pipeline. The returned function evaluates it, given the server section of INFO.
func (c *splitCheck) queue(ctx context.Context, pipe redis.Pipeliner) func(server string) {
	if c.denied.Load() {
		return func(string) {}
	}
	get := pipe.Get(ctx, c.record)
	return func(server string) {
		switch record, err := get.Result(); {
		case err == nil || errors.Is(err, redis.Nil):
			c.found.Store(usedRecently(record, infoField(server, "server_time_usec")))
		case redis.HasErrorPrefix(err, "NOPERM"):
			c.denied.Store(true)
		}
	}
}

// usedRecently reports whether a record was updated within recordInterval of now, the server's time
// in microseconds. The format is described in lua/record.lua.
func usedRecently(record, now string) bool {
	fields := strings.Fields(record)
	if len(fields) < 6 || fields[0] != "1" {
		return false
	}
	moved, movedErr := strconv.ParseInt(fields[5], 10, 64)
	micros, err := strconv.ParseInt(now, 10, 64)
	if err != nil {
		micros = time.Now().UnixMicro()
	}
	return movedErr == nil && micros-moved <= recordInterval.Microseconds()
}
