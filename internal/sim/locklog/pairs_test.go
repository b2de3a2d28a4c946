package locklog_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/sim/locklog"
)

func judge(t *testing.T, log string) *locklog.Verdict {
	t.Helper()
	var logs locklog.Logs
	if err := logs.Read("log", strings.NewReader(log)); err != nil {
		t.Fatal(err)
	}
	return logs.Judge(100 * time.Millisecond)
}

func TestManyOverlapsAreCountedButNotKept(t *testing.T) {
	const leases, pairs = 3000, 3000 * 2999 / 2
	for _, c := range []struct {
		name              string
		releasedAt        int // in milliseconds; 0 omits the releases
		apart             int
		findings, unclear int64
		close             int
	}{
		{name: "certain", releasedAt: 60_000, apart: 10, findings: pairs},
		{name: "within the skew", releasedAt: 50, close: pairs},
		{name: "without releases", apart: 10, unclear: leases - 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			var log strings.Builder
			for i := range leases {
				log.WriteString(line(i*c.apart, "lock acquired", i+1, `,"left":100000000000`))
				if c.releasedAt > 0 {
					log.WriteString(line(c.releasedAt, "lock released", i+1, ""))
				}
			}
			v := judge(t, log.String())
			if len(v.Findings) > locklog.MaxFindings || len(v.Unclear) > locklog.MaxFindings {
				t.Errorf("kept %d findings and %d unclear cases", len(v.Findings), len(v.Unclear))
			}
			findings, unclear := int64(len(v.Findings))+v.MoreFindings, int64(len(v.Unclear))+v.MoreUnclear
			if findings != c.findings || unclear != c.unclear || v.Close != c.close {
				t.Errorf("%d findings, %d unclear, %d close; want %d, %d, %d", findings, unclear, v.Close, c.findings, c.unclear, c.close)
			}
		})
	}
}

func TestSevereFindingDisplacesEarlierOnes(t *testing.T) {
	var log strings.Builder
	for i := range 2 * locklog.MaxFindings { // decreasing tokens
		log.WriteString(line(i*1000, "lock acquired", 100-i, "") + line(i*1000+1, "lock released", 100-i, ""))
	}
	log.WriteString(line(90_000, "lock acquired", 201, "") + line(91_000, "lock acquired", 202, "") + line(92_000, "lock released", 201, ""))
	v := judge(t, log.String())
	if len(v.Findings) != locklog.MaxFindings || v.MoreFindings != locklog.MaxFindings {
		t.Fatalf("kept %d findings and counted %d more, want %d of each", len(v.Findings), v.MoreFindings, locklog.MaxFindings)
	}
	if first, second := v.Findings[0], v.Findings[1]; first.Check != "exclusion" || second.Holders[1].Token != 99 {
		t.Errorf("want the overlap and then the earliest token finding, got\n%v\n%v", first, second)
	}
}

func TestNegativeValuesDoNotHideAnOverlap(t *testing.T) {
	v := judge(t, line(0, "lock acquired", -1, "")+line(1000, "lock acquired", 2, `,"waited":-5000000000`)+line(2000, "lock released", -1, ""))
	if len(v.Findings) != 1 || v.Findings[0].Check != "exclusion" {
		t.Errorf("unexpected verdict: %+v", v)
	}
}
