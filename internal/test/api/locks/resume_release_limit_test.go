package locks_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestLeaseIsTransferredIfARoundTripExceedsReleaseLimit(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.AllowHandovers()
		b.Options = []quorum.Option{quorum.ReleaseLimit(100 * time.Millisecond)}
		b.Inject(storetest.Always(storetest.Latency(150*time.Millisecond)), 0, 1, 2)
		testbed.MustResume(t, b.Locker(), testbed.MustMarshal(t, testbed.Must(t, b.Locker(), "k")))
	})
}
