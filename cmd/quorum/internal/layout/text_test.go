package layout_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
)

func TestParagraphKeepsCommandsAndCausesOnOneLine(t *testing.T) {
	long := `run quorum init --forgotten "redis://locks-a.abcdef.0001.use1.cache.example.com:6379"`
	for _, whole := range []string{"run CONFIG SET appendonly yes", "see quorum status 'my  group#members'", "connection refused at redis-a:6379", long} {
		for words := range 40 {
			var out strings.Builder
			if err := layout.Paragraph(&out, "problem  ", strings.Repeat("abc ", words)+"failed: "+whole+"; then try again"); err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(out.String(), whole) {
				t.Fatalf("%q is broken:\n%s", whole, &out)
			}
			for line := range strings.Lines(out.String()) {
				if len(line) > layout.DefaultWidth+len("\n") && !strings.Contains(line, long) {
					t.Fatalf("too wide: %q", line)
				}
			}
		}
	}
}
