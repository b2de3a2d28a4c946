package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func TestLeaseIsTransferredIfARoundTripExceedsReleaseLimit(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		b.allowHandovers()
		b.options = []quorum.Option{quorum.ReleaseLimit(100 * time.Millisecond)}
		b.inject(storetest.Always(storetest.Latency(150*time.Millisecond)), 0, 1, 2)
		mustResume(t, b.locker(), mustMarshal(t, must(t, b.locker(), "k")))
	})
}
