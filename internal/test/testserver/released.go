package testserver

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Release is the commit of a release.
type Release string

// LatestRelease is the most recent release. Its clients must be safe alongside the current ones, as in
// a rolling upgrade.
const LatestRelease Release = "fb18540ddadcf00611b20372caece299d1ed2632"

// String returns the abbreviated commit hash.
func (r Release) String() string { return string(r[:12]) }

// Tree returns a directory with the source of the release. Callers must not modify it. Pass it,
// or a module directory in it, to [Build] to compile a program against the release.
func (r Release) Tree(t testing.TB) string {
	t.Helper()
	git := Require(t, "git")
	return Cached(t, "released-"+r.String(), func(dir string) {
		archive := dir + ".tar"
		export := exec.Command(git, "-C", root(t), "archive", "--prefix="+filepath.Base(dir)+"/", "-o", archive, string(r))
		if out, err := export.CombinedOutput(); err != nil {
			t.Fatalf("export release %v: %v\n%sThis test needs a clone with full history: run `git fetch --unshallow`.", r, err, out)
		}
		if out, err := exec.Command("tar", "-xf", archive, "-C", filepath.Dir(dir)).CombinedOutput(); err != nil {
			t.Fatalf("extract release %v: %v\n%s", r, err, out)
		}
	})
}

// Command returns the path of the release's quorum executable.
func (r Release) Command(t testing.TB) string {
	t.Helper()
	tree := r.Tree(t)
	return Cached(t, "bin/quorum-"+r.String(), func(program string) {
		Build(t, filepath.Join(tree, "cmd/quorum"), program, ".")
	})
}

// root returns the root directory of the repository.
func root(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.work")); err == nil {
			return dir
		}
	}
	t.Fatal("this test needs a checkout of the repository")
	return ""
}
