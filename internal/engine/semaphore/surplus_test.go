package semaphore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitForSurplusIsBounded(t *testing.T) {
	const removal, long = 3 * time.Second, time.Minute
	for name, c := range map[string]struct{ limit, timeout, want time.Duration }{
		"by the earlier removals of its key": {long, long, removal},
		"by its limit":                       {time.Second, long, time.Second},
		"by its context":                     {long, time.Second, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var s Surplus
			s.Go("other", func() { time.Sleep(long) })
			s.Go("k", func() { time.Sleep(removal / 2) })
			s.Go("k", func() { time.Sleep(removal) })
			earlier, began := s.Pending("k"), time.Now()
			s.Go("k", func() { time.Sleep(long) })
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			left, timedOut := earlier.Await(ctx, c.limit, nil)
			if timedOut != (c.want == c.limit) {
				t.Errorf("%s: timedOut = %v", name, timedOut)
			}
			if took := time.Since(began); took != c.want || left != c.limit-took {
				t.Errorf("%s: waited for %v of virtual time and returned %v, want a wait of %v", name, took, left, c.want)
			}
			synctest.Sleep(long)
			if len(s.pending) != 0 {
				t.Errorf("%s: %d keys remain after all removals have ended", name, len(s.pending))
			}
		})
	}
}
