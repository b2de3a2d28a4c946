package primitives_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// The other candidate is first in the queue, so it takes the lock and releases it for the preferred one.
func TestPreferredLeaderDoesNotReportACrashAsARelease(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		testbed.Must(t, b.Locker(), "k", quorum.NoRenew())
		ctx, cancel := context.WithCancel(t.Context())
		var all sync.WaitGroup
		defer all.Wait()
		defer cancel()
		previous := make(chan quorum.Previous, 2)
		for _, preferred := range []bool{false, true} {
			l := b.Locker()
			all.Go(func() {
				_ = l.Elect(ctx, "k", func(ctx context.Context, lease *quorum.Lease) error {
					previous <- lease.Previous()
					<-ctx.Done()
					return nil
				}, quorum.Preferred(preferred), quorum.AskOrder(quorum.AllAtOnce))
			})
			time.Sleep(time.Second)
		}
		if got := <-previous; got == quorum.PreviousReleased {
			t.Errorf("Previous of the first leader after the crash = %v", got)
		}
	})
}
