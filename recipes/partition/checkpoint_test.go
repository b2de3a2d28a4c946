package partition_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/recipes/partition"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

func TestCheckpointThatWasStoredWithAnExpirySurvivesInAQuietPartition(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		const retention = 30 * 24 * time.Hour
		store := memstore.New("a", memstore.WithClock(clock.Go()))
		c.servers = []quorum.Store{store}
		p, key := c.connect(), partition.Key("g", "0")
		if _, err := p.locks.Value(t.Context(), key); err != nil {
			t.Fatal(err)
		}
		r := p.network[0].Log(storetest.Verbs(storetest.VerbValue))[0].Request
		r.Key, r.Keep = key, retention
		if _, _, err := store.SwapValue(t.Context(), r, "", fmt.Sprintf("1 1 1 %d 1200", time.Now().Add(retention).Unix())); err != nil {
			t.Fatal(err)
		}
		owning, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		_ = partition.Run(owning, p.locks, "g", names(1), func(ctx context.Context, _ string, _ *quorum.Lease) error { <-ctx.Done(); return nil })
		time.Sleep(2 * retention)
		if got, err := p.locks.Value(t.Context(), key); got != "1200" || err != nil {
			t.Errorf("the checkpoint is %q, %v", got, err)
		}
	})
}
