package partition_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func TestCutOffMemberHasTheMarginToStop(t *testing.T) {
	for want, options := range map[time.Duration][]quorum.Option{
		3 * time.Second: nil,
		2 * time.Second: {quorum.TTL(10 * time.Second)},
		5 * time.Second: {quorum.Margin(5 * time.Second)},
	} {
		inCluster(t, func(t *testing.T, c *cluster) {
			canceled := make(chan string, 1)
			c.work = func(ctx context.Context, _ string, lease *quorum.Lease) error {
				<-ctx.Done()
				canceled <- lease.Key()
				return nil
			}
			p := c.join(names(1), options...)
			time.Sleep(limit)
			p.inject(storetest.Hang())
			key, since := <-canceled, time.Now()
			if _, err := c.connect().locks.Acquire(t.Context(), key); err != nil {
				t.Fatal(err)
			}
			if got := time.Since(since); got < want || got > want+time.Second {
				t.Errorf("the partition was free %v after the cancellation, want %v", got, want)
			}
		})
	}
}
