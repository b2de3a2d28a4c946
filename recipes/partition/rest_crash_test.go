package partition_test

import (
	"testing"
	"time"
)

// The guide promises the TTL plus about 2 s for groups of any size, also on etcd.
//
//suite:test heavy
func TestLargeGroupReplacesCrashedMemberInTimeIfExpiriesAreEstimated(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		const members, partitions = 120, 600
		for i, s := range c.servers {
			c.servers[i] = estimating{s}
		}
		for range members {
			c.join(names(partitions))
		}
		c.settle("start", partitions, limit)
		for range 3 { // each crash falls on another part of the renewal interval
			time.Sleep(9 * time.Second) // until the members rest
			seen := c.watch(names(partitions), func() {
				c.kill(c.members[len(c.members)-1])
				time.Sleep(ttl + 8*time.Second)
			})
			if want := ttl + 2*time.Second; seen.longestGap > want {
				t.Errorf("a partition had no owner for %v, want at most %v", seen.longestGap, want)
			}
		}
	})
}
