package membership_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// The calls do not need the store that hangs. Each of them starts a round.
func TestShortCallsSucceedWhileAStoreHangs(t *testing.T) {
	for name, c := range map[string]struct {
		timeout time.Duration
		options []quorum.Option
	}{
		"TTL":       {time.Minute, []quorum.Option{quorum.TTL(500 * time.Millisecond)}},
		"CallLimit": {time.Minute, []quorum.Option{quorum.CallLimit(100 * time.Millisecond)}},
		"deadline":  {200 * time.Millisecond, nil},
	} {
		t.Run(name, func(t *testing.T) {
			inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
				l, key := b.Locker(), keyWithOrder(b, 0, 1, 2)
				b.Hang(2)
				for n := range 3 {
					ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
					lease, err := l.TryAcquire(ctx, key, c.options...)
					cancel()
					if err == nil {
						err = lease.Release(t.Context())
					}
					if err != nil {
						t.Errorf("call %d: %v", n, err)
					}
					time.Sleep(20 * time.Second)
				}
			})
		})
	}
}
