package repocheck

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// Every sh block of README.md and docs/ is run by bash from the repository root, with quorum in
// PATH, and stops at the first failure. Blocks that name no store use a temporary directory, and
// the demo creates its own stores.
func TestDocumentedShellBlocksRun(t *testing.T) {
	testserver.Integration(t)
	bin := buildCommand(t)
	ran := 0
	for _, b := range pages(t) {
		if b.language != "sh" || slices.Contains(procedurePages, b.file) || b.file == tutorialPage {
			continue
		}
		if b.skip != "" {
			t.Logf("%v: skipped: %s", b, b.skip)
			continue
		}
		ran++
		t.Run(b.String(), func(t *testing.T) { runShell(t, bin, strings.ReplaceAll(b.code, "/tmp/", t.TempDir()+"/")) })
	}
	if ran == 0 {
		t.Error("no shell block was run")
	}
}

const tutorialPage = "docs/getting-started.md"

// The steps of the tutorial depend on each other, so they run in one shell.
func TestGettingStartedTutorial(t *testing.T) {
	testserver.Require(t, "redis-cli")
	var script []string
	for _, b := range pages(t) {
		if b.file == tutorialPage && b.language == "sh" && b.skip == "" {
			script = append(script, b.code)
		}
	}
	if len(script) == 0 {
		t.Fatalf("%s has no shell blocks", tutorialPage)
	}
	runShell(t, buildCommand(t), strings.Join(script, "\n"))
}

func runShell(t *testing.T, bin, code string) {
	code = withServers(t, code)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // go run compiles
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", code)
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+shared+":"+os.Getenv("PATH"))
	if !strings.Contains(code, "quorum demo") {
		cmd.Env = append(cmd.Env, "QUORUM_STORES=file:"+filepath.Join(t.TempDir(), "locks"))
	}
	if strings.Contains(code, "consul lock") {
		cmd.Env = append(cmd.Env, "CONSUL_HTTP_ADDR="+testserver.Consul(t).Addr)
		_ = os.Symlink(testserver.Require(t, "consul"), filepath.Join(shared, "consul")) // once
	}
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// The page lists every subcommand and exit code, and only flags that exist.
func TestCLIPageMatchesHelp(t *testing.T) {
	testserver.Integration(t)
	page, err := os.ReadFile("docs/reference/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	quorum := filepath.Join(buildCommand(t), "quorum")
	help := func(args ...string) string {
		out, err := exec.Command(quorum, append(args, "--help")...).CombinedOutput()
		if err != nil {
			t.Fatalf("quorum %v --help: %v\n%s", args, err, out)
		}
		return string(out)
	}
	var texts strings.Builder
	for _, m := range regexp.MustCompile(`(?m)^  ([a-z]+) +[A-Z]`).FindAllStringSubmatch(help(), -1) {
		if m[1] == "help" {
			continue
		}
		if !strings.Contains(string(page), "quorum "+m[1]) {
			t.Errorf("docs/reference/cli.md does not mention quorum %s", m[1])
		}
		texts.WriteString(help(m[1]))
	}
	texts.WriteString(help())
	found := func(pattern, text string) []string {
		var all []string
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			all = append(all, m[1])
		}
		slices.Sort(all)
		return slices.Compact(all)
	}
	const flag, code = `(--[a-z][a-z-]+)`, `(?m)^(?:  |\| )(\d{2,3}(?:\+n)?) `
	flags := found(flag, texts.String())
	for _, name := range found(flag, string(page)) {
		if !slices.Contains(flags, name) {
			t.Errorf("docs/reference/cli.md mentions %s, but --help does not", name)
		}
	}
	if help, page := found(code, texts.String()), found(code, string(page)); !slices.Equal(help, page) {
		t.Errorf("exit codes: --help has %v, docs/reference/cli.md has %v", help, page)
	}
}
