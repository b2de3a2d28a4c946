package sim

import (
	"html"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/scenario"
)

func simulate(args string) (string, error) {
	var out strings.Builder
	cmd := New()
	cmd.SilenceUsage = true
	cmd.SetOut(&out)
	cmd.SetErr(io.Discard)
	cmd.SetArgs(strings.Fields(args))
	err := cmd.Execute()
	return out.String(), err
}

func mustSimulate(t *testing.T, args string) string {
	t.Helper()
	out, err := simulate(args)
	if err != nil {
		t.Fatalf("sim %s: %v", args, err)
	}
	return out
}

func TestEveryOfferedTemplateLoads(t *testing.T) {
	for line := range strings.Lines(mustSimulate(t, "explain")) {
		name := strings.Fields(line)[0]
		text, err := simulate("explain --source " + name)
		if strings.Contains(line, "(timeline only)") {
			if exit.Code(err) != exit.Usage {
				t.Errorf("%s: error = %v, want a usage error", name, err)
			}
		} else if _, invalid := scenario.Parse([]byte(text)); err != nil || invalid != nil {
			t.Errorf("%s: %v, %v", name, err, invalid)
		}
	}
}

func TestRandomRunIsDrawnAsItIsTraced(t *testing.T) {
	const flags = "--seed 11 --stores 3 --clients 2 --duration 10s"
	page := html.UnescapeString(mustSimulate(t, "explain -o - "+flags))
	acquisitions := regexp.MustCompile(`(?i)client \d acquires .*`).FindAllString(mustSimulate(t, "--trace "+flags), -1)
	if len(acquisitions) == 0 {
		t.Fatal("the trace has no acquisitions")
	}
	for _, want := range append(acquisitions, "quorum sim explain "+flags) {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestFailureReportNamesTheCommandThatDrawsIt(t *testing.T) {
	file := filepath.Join(t.TempDir(), "scenario.yaml")
	if err := os.WriteFile(file, scenario.Source("naive-unknown-is-no"), 0o600); err != nil {
		t.Fatal(err)
	}
	report, _ := simulate("--seed 5 --seeds 1 --file " + file)
	m := regexp.MustCompile(`left behind: (.*)\nreplay: .*\ndraw: +quorum sim (.*)`).FindStringSubmatch(report)
	if m == nil {
		t.Fatalf("the report has no such command:\n%s", report)
	}
	if page := html.UnescapeString(mustSimulate(t, m[2]+" -o -")); !strings.Contains(page, m[1]) {
		t.Errorf("the page lacks the violation %q", m[1])
	}
}
