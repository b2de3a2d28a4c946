package etcdstore

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/quorumlock/quorum/internal/engine/delay"
)

// After an idle period, a request with a timeout of 500 ms arrives every 5 ms for five seconds. The first has a minute.
func TestPasswordGateStarvesNoRequest(t *testing.T) {
	quick := response{after: 52 * time.Millisecond}
	for name, c := range map[string]struct {
		script         []response // the results of the logins
		logins, failed int32      // upper limits
	}{
		"healthy server":      {[]response{quick}, 1, 0},
		"first request hangs": {[]response{noResponse, quick}, 12, 1},
		"first request fails": {[]response{{after: quick.after, err: rpctypes.ErrTimeout}, quick}, 12, 1},
		"rejected twice":      {[]response{{err: rpctypes.ErrAuthFailed}, {err: rpctypes.ErrAuthFailed}, quick}, 3, 802},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var g passwordGate
				g.note(nil)
				time.Sleep(tokenIdleAfter)
				var logins, failed atomic.Int32
				var valid atomic.Bool
				send := func(ctx context.Context) error {
					if valid.Load() {
						return nil
					}
					r := c.script[min(int(logins.Add(1)), len(c.script))-1]
					if !delay.Sleep(ctx, r.after) {
						return ctx.Err()
					}
					valid.CompareAndSwap(false, r.err == nil)
					return r.err
				}
				var calls sync.WaitGroup
				for i := range 1000 {
					limit := 500 * time.Millisecond
					if i == 0 {
						limit = time.Minute
					}
					calls.Go(func() {
						ctx, cancel := context.WithTimeout(t.Context(), limit)
						defer cancel()
						if err := g.pass(ctx, func() error { return send(ctx) }); err != nil || ctx.Err() != nil {
							failed.Add(1)
						}
					})
					time.Sleep(5 * time.Millisecond)
				}
				calls.Wait()
				if logins.Load() > c.logins || failed.Load() > c.failed {
					t.Errorf("%d logins and %d failed requests, want at most %d and %d", logins.Load(), failed.Load(), c.logins, c.failed)
				}
			})
		})
	}
}

func TestPasswordGateLetsABusyClientSendConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g passwordGate
		g.note(nil)
		var sent atomic.Int32
		for range 10 {
			go func() { // ends with the test
				_ = g.pass(t.Context(), func() error { sent.Add(1); <-t.Context().Done(); return nil })
			}()
		}
		if synctest.Wait(); sent.Load() != 10 {
			t.Errorf("%d of 10 requests are in flight", sent.Load())
		}
	})
}
