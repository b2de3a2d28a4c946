package repocheck

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// prose returns the contents of the documentation pages by path.
func prose(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", "clients/*.md", "examples/*.md", "bench/results/*.md", "internal/*/testdata/*.md", "internal/test/*.md", "internal/test/*/*.md", "internal/test/*/testdata/*.md"} {
		names, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			all[name] = string(text)
		}
	}
	return all
}

func isManualPage(name string) bool { return name == "README.md" || strings.HasPrefix(name, "docs/") }

// Every test that a page cites must exist.
func TestCitedTestsExist(t *testing.T) {
	have := map[string]bool{}
	declared := regexp.MustCompile(`(?m)^func ((?:Test|Example)\w+)\(`)
	for _, name := range tree(t) {
		if !strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range declared.FindAllStringSubmatch(string(text), -1) {
			have[m[1]] = true
		}
	}
	named := regexp.MustCompile("`(Test[A-Z]\\w*)[`/]")
	for page, text := range prose(t) {
		for _, m := range named.FindAllStringSubmatch(text, -1) {
			if !have[m[1]] {
				t.Errorf("%s cites %s, which does not exist", page, m[1])
			}
		}
	}
}

// Every row of the feature comparison must cite a test. The test above checks that it exists.
func TestFeatureComparisonCitesTests(t *testing.T) {
	text := prose(t)["internal/test/repocheck/testdata/features.md"]
	cited := regexp.MustCompile("`(Test|Example)[A-Z]\\w*`")
	rows := map[string]int{}
	system := ""
	for line := range strings.Lines(text) {
		if title, ok := strings.CutPrefix(line, "## "); ok {
			system = strings.TrimSpace(title)
		}
		cells := strings.Split(strings.Trim(line, "|\n"), "|")
		if len(cells) != 3 || strings.Contains(line, "---") || strings.HasPrefix(line, "| feature |") {
			continue
		}
		rows[system]++
		if !cited.MatchString(cells[2]) {
			t.Errorf("%s: no test is cited for%s", system, cells[0])
		}
	}
	if len(rows) != 4 {
		t.Errorf("%d systems have features, want 4: %v", len(rows), rows)
	}
}

// The workspace requires the highest Go version of all modules.
func TestReadmeStatesTheRequiredGoVersion(t *testing.T) {
	work, err := os.ReadFile("go.work")
	if err != nil {
		t.Fatal(err)
	}
	want := "Go " + string(regexp.MustCompile(`(?m)^go (\S+)`).FindSubmatch(work)[1])
	if got := regexp.MustCompile(`Go \d+(\.\d+)+`).FindAllString(prose(t)["README.md"], -1); len(got) != 1 || got[0] != want {
		t.Errorf("README.md mentions %q, want only %q", got, want)
	}
}

// Links within the repository must resolve.
func TestLinksResolve(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)]+)\)`)
	pages := prose(t)
	for page, text := range pages {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			file, heading, _ := strings.Cut(m[1], "#")
			target := page
			if file != "" {
				target = filepath.Join(filepath.Dir(page), file)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s, which does not exist", page, m[1])
			} else if heading != "" && !hasHeading(pages[target], heading) {
				t.Errorf("%s links to %s, which has no such heading", page, m[1])
			}
		}
	}
}

// hasHeading reports whether a page has a heading with the given GitHub-style anchor.
func hasHeading(text, anchor string) bool {
	drop := regexp.MustCompile(`[^a-z0-9 _-]`)
	for line := range strings.Lines(text) {
		title, ok := strings.CutPrefix(strings.TrimLeft(strings.TrimSpace(line), "#"), " ")
		if ok && strings.HasPrefix(line, "#") &&
			strings.ReplaceAll(drop.ReplaceAllString(strings.ToLower(title), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// CONTRIBUTING.md states these rules.
func TestManualIsShortAndDoesNotLinkIntoInternal(t *testing.T) {
	const limit = 27000
	internalLink, words := regexp.MustCompile(`\]\([^):]*internal/[^)]*\)`), 0
	for page, text := range prose(t) {
		if !isManualPage(page) {
			continue
		}
		words += len(strings.Fields(text))
		if link := internalLink.FindString(text); link != "" {
			t.Errorf("%s links to %s, which is not meant for users", page, link[1:])
		}
	}
	if words > limit {
		t.Errorf("README.md and docs have %d words, want at most %d: move details to package comments", words, limit)
	}
}
