package telemetry

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
)

func TestFailuresAreReportedOncePerInterval(t *testing.T) {
	var h Health
	at := clock.Instant(0).Add
	for _, step := range []struct {
		at    time.Duration
		count int
		due   bool
	}{{0, 1, true}, {time.Second, 1, false}, {RepeatReport, 2, true}, {RepeatReport + time.Second, 1, false}} {
		if count, due := h.Failed(at(step.at)); count != step.count || due != step.due {
			t.Errorf("Failed at %v = %d, %v, want %d, %v", step.at, count, due, step.count, step.due)
		}
	}
	if _, _, recovered := h.Succeeded(at(RepeatReport + recoveredAfter)); recovered {
		t.Error("the store recovered too soon after a failure")
	}
	if lasted, count, recovered := h.Succeeded(at(2 * RepeatReport)); !recovered || lasted != 2*RepeatReport || count != 1 {
		t.Errorf("Succeeded = %v, %d, %v", lasted, count, recovered)
	}
	if _, _, recovered := h.Succeeded(at(3 * RepeatReport)); recovered {
		t.Error("the recovery was reported twice")
	}
}
