package repocheck

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// Every Go block in README.md and docs/, and the example in the package overview, is turned into a
// program, vetted and run:
//
//   - A block that starts with a package clause is a complete file. If it includes a file, that
//     file declares Drive in package page, which runs instead and calls the block's main as Main.
//   - A block of declarations gets a package clause and imports. It runs under go test if it
//     declares a test.
//   - A block of statements becomes the body of a function that takes ctx and returns an error. It
//     may use locks, an in-memory Locker, and may end with an "// Output:" comment.
//
// An HTML comment directly before a block changes how it is handled:
//
//	<!-- doctest: hidden                prepends declarations or statements
//	...
//	-->
//	<!-- doctest: include: FILE -->        like hidden, for long code that is kept in a file
//	<!-- doctest: vet only: REASON -->     vets the block without running it
//	<!-- doctest: initialized: REASON -->  runs quorum init on its Redis DSNs first
//	<!-- doctest: skip: REASON -->         skips the block; also applies to shell blocks
//
// The hosts redis-a, redis-b, redis-c, pg-a, etcd-a and consul-a are replaced with real servers.
// See TestDocumentedShellBlocksRun for shell blocks.
func TestDocumentedGoBlocksRun(t *testing.T) {
	testserver.Integration(t)
	type job struct {
		block
		dir, how string
	}
	var jobs []job
	var imports, cases string // one program runs all blocks, because linking takes longer than running
	files := map[string]string{}
	for _, b := range append(pages(t), overview(t)) {
		if b.language != "go" {
			continue
		}
		if b.skip != "" {
			t.Logf("%v: skipped: %s", b, b.skip)
			continue
		}
		name, text, how, err := b.program()
		if err != nil {
			t.Errorf("%v: %v", b, err)
			continue
		}
		dir := fmt.Sprintf("%s_line%d", strings.NewReplacer("/", "_", "-", "_", ".md", "", ".go", "").Replace(b.file), b.line)
		entry, driver := "Main", ""
		if b.isFile() && len(b.hidden) > 0 {
			entry, driver = "Drive", withServers(t, strings.Join(b.hidden, "\n"))
			files[dir+"/driver.go"] = driver
		}
		if how == "run" {
			text = strings.NewReplacer("package main\n", "package page\n", "func main()", "func Main()").Replace(text)
			imports += fmt.Sprintf("import %s \"example.com/pages/%[1]s\"\n", dir)
			cases += fmt.Sprintf("\tcase %q:\n\t\t%[1]s.%s()\n", dir, entry)
		}
		text = withServers(t, text)
		if b.initialized {
			dsns := regexp.MustCompile(`redis://[^"]+`).FindAllString(text+driver, -1)
			runShell(t, buildCommand(t), fmt.Sprintf("QUORUM_STORES=%q quorum init --yes", strings.Join(dsns, " ")))
		}
		files[dir+"/"+name] = text
		jobs = append(jobs, job{b, dir, how})
	}
	if len(jobs) == 0 {
		t.Fatal("no Go block found")
	}
	files["main.go"] = "package main\n\nimport \"os\"\n" + imports + "\nfunc main() {\n\tswitch os.Args[1] {\n" + cases + "\t}\n}\n"
	files["go.mod"] = "module example.com/pages\n\ngo 1.27.0\n"
	module := t.TempDir()
	writeFiles(t, module, files)
	t.Setenv("GOWORK", workspaceWith(t, module)) // reuses the repository's compiled packages
	runIn(t, module, "go", "vet", "./...")       // the directory name in a failure identifies the page and line
	all := filepath.Join(t.TempDir(), "all")
	runIn(t, module, "go", "build", "-o", all, ".")
	for _, j := range jobs {
		if j.vetOnly != "" {
			t.Logf("%v: vetted and not run: %s", j, j.vetOnly)
			continue
		}
		t.Run(j.String(), func(t *testing.T) {
			dir := filepath.Join(module, j.dir)
			if j.how == "test" {
				runIn(t, dir, "go", "test", "-vet=off", ".")
				return
			}
			out := runIn(t, dir, all, j.dir)
			if want, expected := j.output(); expected && out != want {
				t.Errorf("output:\n%s\nwant:\n%s", out, want)
			}
		})
	}
}

// overview returns the example in the documentation of package quorum.
func overview(t *testing.T) block {
	t.Helper()
	text, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile(`(?m)^//\t.*\n(//(\t.*)?\n)*`).Find(text)
	if example == nil {
		t.Fatal("doc.go has no example")
	}
	return block{
		file: "doc.go", line: 1, language: "go", code: regexp.MustCompile(`(?m)^//`).ReplaceAllString(string(example), ""), initialized: true,
		hidden: []string{`func writeReport(ctx context.Context, _ int64) error { return quorum.Held(ctx, "report") }`},
	}
}

// workspaceWith returns a go.work file of the repository's modules and another one.
func workspaceWith(t *testing.T, module string) string {
	t.Helper()
	dir, root := t.TempDir(), absolute(t, ".")
	for _, name := range []string{"go.work", "go.work.sum"} {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		paths := strings.NewReplacer("\t./", "\t"+root+"/", "\t.\n", "\t"+root+"\n\t"+module+"\n")
		write(t, filepath.Join(dir, name), paths.Replace(string(text)))
	}
	return filepath.Join(dir, "go.work")
}

// runIn runs a program in a directory with a timeout and returns its output. If a single block
// fails, it logs the generated source.
func runIn(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // includes compilation
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		source, _ := filepath.Glob(filepath.Join(dir, "*.go"))
		text, _ := os.ReadFile(append(source, "")[0])
		t.Errorf("%s %s: %v\n%s\n%s", filepath.Base(program), strings.Join(args, " "), err, out, text)
	}
	return strings.TrimSpace(string(out))
}

// No example may ignore the error from acquiring, extending or releasing a lock. A deferred
// release is exempt, because the lock expires after its TTL.
func TestDocumentedGoBlocksHandleLockErrors(t *testing.T) {
	ignored := regexp.MustCompile(`(?m)^\s*(_ = |\w+, _ :?= )?\w+\.(Acquire|TryAcquire|AcquireAll|Extend|Release|Do)\(.*\)$`)
	for _, b := range pages(t) {
		if b.language != "go" {
			continue
		}
		for _, line := range ignored.FindAllString(b.code, -1) {
			t.Errorf("%v ignores an error: %s", b, strings.TrimSpace(line))
		}
	}
}
