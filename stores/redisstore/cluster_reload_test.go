package redisstore_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/opener/calllimit"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// go-redis reloads the slot map from one node at a time, and only the read timeout ends its wait for
// a frozen node.
func TestLongCallLimitDoesNotDelayClusterFailover(t *testing.T) {
	t.Parallel()
	nodes := testserver.RedisCluster(t, 1, 1)
	// A replica is in the slot map only once it has replicated something.
	for primary, end := client(t, nodes[0].Addr), time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		primary.Incr(t.Context(), "writes")
		if slots, _ := primary.Do(t.Context(), "cluster", "slots").Slice(); len(slots) == 1 && len(slots[0].([]any)) == 4 {
			break
		}
		if time.Now().After(end) {
			t.Fatal("the replica is not in the slot map")
		}
	}
	set, err := quorum.Open(calllimit.With(t.Context(), time.Minute), []string{"redis+cluster://" + nodes[0].Addr}, redisstore.Opener())
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()
	s := set.Members()[0].(*redisstore.Store)
	inspect := func(limit time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		r := request("k", owner())
		r.Limit = limit
		_, err := s.Inspect(ctx, r)
		return err
	}
	if err := inspect(time.Minute); err != nil {
		t.Fatal(err)
	}
	nodes[0].Stall()
	defer nodes[0].Resume()
	for range 10 { // each timeout starts a reload at a random node
		_ = inspect(300 * time.Millisecond)
	}
	if err := client(t, nodes[1].Addr).Do(t.Context(), "cluster", "failover", "takeover").Err(); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(45 * time.Second); inspect(2*time.Second) != nil; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("the store has not found the new primary: %v", inspect(2*time.Second))
		}
	}
}
