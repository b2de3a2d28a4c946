//go:build linux

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/testserver"
)

// Two machines with disjoint stores both acquire the lock, and their logs reveal it.
func TestCheckFindsOverlapInRunLogs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run := func(machine string) string {
		if err := os.Mkdir(filepath.Join(dir, machine), 0o700); err != nil {
			t.Fatal(err)
		}
		return binary + " run --store file:" + filepath.Join(dir, machine) + " --log " + machine + ".log invoices -- "
	}
	job := testserver.Command(t, "sh", "-c", run("a")+"sh -c 'unset QUORUM_HELD; "+run("b")+"true'; "+run("c")+"true")
	job.Dir = dir
	if out, err := job.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	file := func(machine string) string { return filepath.Join(dir, machine+".log") }
	for _, machine := range []string{"a", "b", "c"} {
		awaitLog(t, file(machine), "lock released")
	}
	code, out, errs := call(t, "check", file("a"), file("c"))
	if want := "2 leases on 1 lock from "; code != 0 || errs != "" || !strings.HasPrefix(out, want) || !strings.HasSuffix(out, ": no overlapping holders\n") {
		t.Errorf("sequential holders: exit code %d\n%s%s", code, out, errs)
	}
	code, out, errs = call(t, "check", "--skew", "0", file("a"), file("b"))
	if code != 70 || errs != "" || !strings.Contains(out, `"invoices": two holders for `) || !strings.Contains(out, "b.log:1 to ") {
		t.Errorf("overlapping holders: exit code %d\n%s%s", code, out, errs)
	}
	code, out, errs = call(t, "check", filepath.Join(dir, "a.log"), os.DevNull)
	if code != 0 {
		t.Errorf("with an empty file: exit code %d\n%s%s", code, out, errs)
	}
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"check"}, 64, "specify the log files"},
		{[]string{"check", "missing"}, 64, "missing: no such file"},
		{[]string{"check", dir}, 64, "is a directory"},
		{[]string{"check", "--skew", "-1s", file("a")}, 64, "--skew -1s"},
		{[]string{"check", os.DevNull}, 69, "debug level"},
	} {
		if code, _, errs := call(t, c.args...); code != c.code || !strings.Contains(errs, c.want) {
			t.Errorf("%q: exit code %d, %s", c.args, code, errs)
		}
	}
}
