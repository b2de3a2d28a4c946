package repocheck

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These examples exist for a failure, which a test with the necessary dependencies injects. That
// test must contain the published text.
func TestRulesExamplesAreTestedVerbatim(t *testing.T) {
	for _, c := range []struct{ page, excerpt, test string }{
		{"docs/guide/patterns.md", "func closeInvoices", "stores/pgstore/fence_test.go"},
		{"docs/guide/fencing.md", "type pgxTx", "stores/pgstore/fence_test.go"},
		{"docs/guide/fencing.md", "name TEXT", "stores/pgstore/fence_test.go"},
		{"docs/guide/fencing.md", "name VARBINARY", "stores/mysqlstore/fence_setup_test.go"},
		{"mw/watermillmw/lock.go", "PoisonQueue", "mw/watermillmw/poison_test.go"},
		{"docs/guide/patterns.md", "NewManager", "internal/test/operator/election_test.go"},
		{"mw/kubemw/kubemw.go", "NewManager", "internal/test/operator/election_test.go"},
	} {
		examples := examplesIn(t, c.page)
		i := slices.IndexFunc(examples, func(b block) bool { return strings.Contains(b.code, c.excerpt) })
		if i < 0 {
			t.Errorf("%s has no example with %q", c.page, c.excerpt)
			continue
		}
		test, err := os.ReadFile(c.test)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(singleSpaced(string(test)), singleSpaced(examples[i].code)) {
			t.Errorf("the example with %q in %s differs from its copy in %s: change both", c.excerpt, c.page, c.test)
		}
	}
}

// examplesIn returns the code blocks of a Markdown page or of a Go file's comments.
func examplesIn(t *testing.T, file string) []block {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	examples, err := blocks(file, string(text))
	if err != nil {
		t.Fatal(err)
	}
	for _, comment := range regexp.MustCompile(`(?m)(^//\t.*\n)+`).FindAllString(string(text), -1) {
		examples = append(examples, block{code: strings.ReplaceAll(comment, "//\t", "")})
	}
	return examples
}

func singleSpaced(text string) string { return strings.Join(strings.Fields(text), " ") }
