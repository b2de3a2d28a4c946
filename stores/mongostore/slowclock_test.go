//go:build unix

package mongostore_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// slowdown divides the speed of the client's and the server's clock. A client whose requests take longer
// than 250 ms reads before each write, so on a busy machine the counts would depend on the load.
const slowdown = 100

var slowSince = time.Now()

type pipeline interface {
	kvstore.Driver
	kvstore.Pipeliner
	PeekItems(ctx context.Context, keys ...string) ([]kvstore.Item, error)
	PutOrGet(ctx context.Context, key string, value []byte, expect string, keys ...string) (string, []kvstore.Item, kvstore.Status, error)
}

// slowClock scales the readings of the server's clock.
type slowClock struct{ pipeline }

func slowed(s kvstore.Status) kvstore.Status {
	s.Time = slowSince.Add(s.Time.Sub(slowSince) / slowdown)
	return s
}

func (d slowClock) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	items, status, err := d.pipeline.Get(ctx, keys...)
	return items, slowed(status), err
}

func (d slowClock) PutGet(ctx context.Context, key string, value []byte, expect string, keys ...string) (string, []kvstore.Item, kvstore.Status, error) {
	version, items, status, err := d.pipeline.PutGet(ctx, key, value, expect, keys...)
	return version, items, slowed(status), err
}

func (d slowClock) PutOrGet(ctx context.Context, key string, value []byte, expect string, keys ...string) (string, []kvstore.Item, kvstore.Status, error) {
	version, items, status, err := d.pipeline.PutOrGet(ctx, key, value, expect, keys...)
	return version, items, slowed(status), err
}

// withSlowClocks returns a store on d whose time passes slowly.
func withSlowClocks(t *testing.T, d kvstore.Driver) *kvstore.Store {
	t.Helper()
	s, err := kvstore.New("a", slowClock{d.(pipeline)}, kvstore.Config{Uncertainty: time.Millisecond, Clock: clock.Drift(clock.System(), 1.0/slowdown, 0)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}
