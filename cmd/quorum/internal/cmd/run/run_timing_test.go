//go:build linux

package run

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/job"
)

func TestOnlyDefaultTimingsShrinkWithMaxTTL(t *testing.T) {
	r := runFlags{ttl: time.Minute}
	r.stores.MaxTTL = time.Minute
	if got, err := r.limitedTo(10 * time.Second); err != nil || got.timing() != (job.Timing{Margin: 2 * time.Second, Grace: time.Second}) {
		t.Errorf("got %+v, %v; want the defaults for a TTL of 10s", got.timing(), err)
	}
	r.margin, r.fixedMargin = 20*time.Second, true
	if _, err := r.limitedTo(10 * time.Second); exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), "--margin 20s") {
		t.Errorf("got %v, want a usage error that names --margin", err)
	}
}
