package batch_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/batch"
)

func TestLaneLetsRequestsPassABlockedOne(t *testing.T) {
	const roundTrip, timeout = 10 * time.Millisecond, time.Second
	const settling = 5 * time.Millisecond
	for name, test := range map[string]struct {
		ahead           []string
		noSpare, inWave bool
		wait            time.Duration
	}{
		"idle":                        {},
		"behind a healthy request":    {ahead: []string{"a"}, wait: roundTrip},
		"in a wave":                   {ahead: []string{"a", "b"}, inWave: true, wait: time.Millisecond},
		"behind a blocked request":    {ahead: []string{"blocked"}, wait: 3*roundTrip + settling},
		"behind two for the same key": {ahead: []string{"blocked", "blocked"}, wait: 3*roundTrip + settling},
		"no third connection":         {ahead: []string{"blocked", "blocked too"}, wait: timeout/4 + settling},
		"no spare connection":         {ahead: []string{"blocked"}, noSpare: true, wait: timeout / 4},
	} {
		synctest.Test(t, func(t *testing.T) {
			blocks := func(key string) bool { return strings.HasPrefix(key, "blocked") }
			lane := &batch.Lane[string, struct{}]{
				MaxSize: 10, Timeout: timeout, RoundTrip: roundTrip,
				HasSpare:   func() bool { return !test.noSpare },
				Compatible: func(first, _ string) bool { return !blocks(first) },
				Send: func(ctx context.Context, calls []*batch.Call[string, struct{}]) {
					if blocks(calls[0].Request) {
						<-ctx.Done()
					} else {
						time.Sleep(roundTrip)
					}
				},
			}
			ctx := batch.WithOrigin(t.Context(), batch.Origin{Caller: new(batch.Caller), InWave: test.inWave, RoundTrip: roundTrip})
			for _, key := range test.ahead {
				go func() { _, _ = lane.Do(ctx, key, key) }() // exits with the test
				synctest.Wait()
			}
			began := time.Now()
			_, err := lane.Do(ctx, "last", "last")
			if wait := time.Since(began) - roundTrip; err != nil || wait != test.wait {
				t.Errorf("%s: Do = %v after a wait of %v, want %v", name, err, wait, test.wait)
			}
		})
	}
}
