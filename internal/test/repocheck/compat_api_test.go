package repocheck

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/testserver"
)

// shippedAPIChanges are incompatible changes that a later release already contains, so that
// reverting them would be incompatible too.
var shippedAPIChanges = map[testserver.Release][]string{
	testserver.FirstRelease: {rootModule + "/quorumsim: InOrder: value changed from 0 to 3"},
}

func TestReleasedAPIIsKept(t *testing.T) {
	t.Parallel()
	var trees []string
	for _, release := range testserver.Releases {
		trees = append(trees, release.Tree(t))
	}
	changes := apiChanges(t, rootModule+"/...", ".", trees...)
	forEachRelease(t, func(t *testing.T, release testserver.Release) {
		for _, change := range changes[release.Tree(t)] {
			if !slices.Contains(shippedAPIChanges[release], change) {
				t.Errorf("incompatible API change: %s", change)
			}
		}
	})
}

func TestAPICheckReportsOnlyChangesThatBreakUsers(t *testing.T) {
	t.Parallel()
	testserver.Integration(t)
	const mod, header = "module m\n\ngo 1.25\n", `package m; import "m/internal/x"; type Alias = x.Public; `
	before, after := t.TempDir(), t.TempDir()
	writeFiles(t, before, map[string]string{
		"go.mod":          mod,
		"m.go":            header + "const C = 1",
		"internal/x/x.go": "package x; type Public struct{ A, B int }; type Private struct{ A, B int }",
		"gone/gone.go":    "package gone; func F() {}",
	})
	writeFiles(t, after, map[string]string{
		"go.mod":          mod,
		"m.go":            header + "const C, Added = 2, 3",
		"internal/x/x.go": "package x; type Public struct{ A int }; type Private struct{ A int }",
	})
	want := []string{"m/gone: package removed", "m/internal/x: Public.B: removed", "m: C: value changed from 1 to 2"}
	if got := apiChanges(t, "./...", after, after, before); len(got) != 1 || !slices.Equal(got[before], want) {
		t.Errorf("changes = %q, want only %q since %s", got, want, before)
	}
}

// apiChanges returns the incompatible changes that apidiff finds in a source tree, for each of
// the earlier ones.
func apiChanges(t *testing.T, pattern, after string, before ...string) map[string][]string {
	t.Helper()
	tool := strings.TrimSpace(goTool(t, "internal/test/tools", "tool", "-n", "apicheck"))
	cmd := lowPriority(t, tool, append([]string{pattern, after}, before...)...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("apicheck: %v", err)
	}
	changes := map[string][]string{}
	for line := range strings.Lines(string(out)) {
		tree, change, _ := strings.Cut(strings.TrimSpace(line), "\t")
		if !slices.Contains(before, tree) {
			t.Fatalf("apicheck printed %q, which names no earlier tree", line)
		}
		changes[tree] = append(changes[tree], change)
	}
	return changes
}
