package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

func TestSummaryLabelsCanceledAcquisitions(t *testing.T) {
	var report sim.Report
	report.Failed[core.FailureNone], report.Failed[core.FailureHeld] = 1, 2
	var out strings.Builder
	if err := writeSummary(&out, &report, 1); err != nil {
		t.Fatal(err)
	}
	if want := "1 canceled, 2 held"; !strings.Contains(out.String(), want) {
		t.Errorf("the summary does not contain %q:\n%s", want, &out)
	}
}

func TestSummaryAccountsForEveryRequest(t *testing.T) {
	out := mustSimulate(t, "--seed 1 --seeds 10")
	_, line, _ := strings.Cut(out, "\nacquisitions")
	var requested, succeeded, failed, unfinished uint
	_, err := fmt.Sscanf(line, "%d requested, %d succeeded, %d failed, %d unfinished;", &requested, &succeeded, &failed, &unfinished)
	if err != nil || failed == 0 || requested != succeeded+failed+unfinished {
		t.Errorf("the counts do not add up (%v):\n%s", err, out)
	}
}
