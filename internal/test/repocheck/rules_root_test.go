package repocheck

import (
	"slices"
	"strings"
	"testing"
)

// rootEntries lists what the root of the repository must contain. Directories end with a slash.
var rootEntries = []string{"go.mod", "quorum.go", "strategy.go", "store.go", "stores/", "clock/", "internal/sim/", "bench/", "README.md"}

func TestRulesRootHasTheRequiredEntries(t *testing.T) {
	files := tree(t)
	for _, entry := range rootEntries {
		matches := func(file string) bool {
			return file == entry || strings.HasSuffix(entry, "/") && strings.HasPrefix(file, entry)
		}
		if !slices.ContainsFunc(files, matches) {
			t.Errorf("%s is missing: the root of the repository must have %s", entry, strings.Join(rootEntries, ", "))
		}
	}
}
