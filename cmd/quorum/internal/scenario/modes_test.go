package scenario

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/quorumlock/quorum/internal/sim"
	"github.com/quorumlock/quorum/internal/sim/simpage"
)

var update = flag.Bool("update", false, "rewrite the golden traces")

// Pages are rendered from traces, so the golden files reveal changes in behavior. A failure mode
// must fail exactly the checker it names, and the labels on its page must not overlap.
func TestModesGolden(t *testing.T) {
	t.Parallel()
	for _, name := range Modes() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, err := Play(name)
			if err != nil {
				t.Fatal(err)
			}
			r := m.Report
			broken := slices.ContainsFunc(r.Violations, func(v sim.Violation) bool { return v.Checker.String() == m.Breaks })
			if broken != (m.Breaks != "") || !broken && len(r.Violations) > 0 {
				t.Errorf("violations = %v, want checker %q", r.Violations, m.Breaks)
			}
			if covered := simpage.Overlaps(simpage.Show{Trace: r.Trace, Violations: r.Violations}); covered != nil {
				t.Errorf("labels overlap: %q", covered)
			}
			var got bytes.Buffer
			if err := simpage.Text(&got, r.Trace, r.Violations); err != nil {
				t.Fatal(err)
			}
			golden := filepath.Join("testdata", name+".txt")
			if *update {
				if err := os.WriteFile(golden, got.Bytes(), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got.Bytes(), want) {
				t.Errorf("the trace differs from the golden file; run the test with -update and review the diff")
			}
		})
	}
}
