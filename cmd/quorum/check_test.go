//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/testserver"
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
	if want := "2 leases on 1 lock from "; code != 0 || errs != "" || !strings.HasPrefix(out, want) || !strings.HasSuffix(out, ":\n  no overlapping holders\n") {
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

// writeLog writes a log in which the first of two holders is still active after the second has started.
func writeLog(t *testing.T, holder, left string) string {
	t.Helper()
	const record = `{"time":"2026-01-01T00:00:0%dZ","level":"DEBUG","msg":"lock %s","key":"k","token":%d,"owner":"%[3]d","holder":"%s","left":%s}` + "\n"
	path := filepath.Join(t.TempDir(), "log")
	log := fmt.Sprintf(record, 0, "acquired", 1, holder, left) + fmt.Sprintf(record, 1, "acquired", 2, "b", "9000000000") +
		fmt.Sprintf(record, 2, "released", 1, holder, left)
	if err := os.WriteFile(path, []byte(log), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestCheckDoesNotPassRecordsThatItCannotRead(t *testing.T) {
	t.Parallel()
	code, out, errs := call(t, "check", writeLog(t, "a", "14.8"))
	if code != 69 || !strings.Contains(out, "inconclusive") || !strings.Contains(errs, "log:1: ") || !strings.Contains(errs, "slog.JSONHandler") {
		t.Errorf("exit code %d\n%s%s", code, out, errs)
	}
}

func TestCheckPrintsNoControlCharacters(t *testing.T) {
	t.Parallel()
	code, out, errs := call(t, "check", writeLog(t, `a\u001b[31m\nextra`, "9000000000"))
	if code != 70 || !strings.Contains(out, "a?[31m?extra") {
		t.Errorf("exit code %d\n%q%s", code, out, errs)
	}
}
