package testserver

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/quorumlock/quorum/internal/soak"
)

// Release is the commit of an earlier release. Its programs, store modules and data must keep
// working with the current version.
type Release string

const (
	// FirstRelease is the child of the released commit 63b0208. It differs only in letting
	// tests choose the address of their servers.
	FirstRelease Release = "d986ff25fe70ce32c4620d4f42c0f861d36ae38e"
	// SecondRelease added lock values and Once. Its clients do not follow a membership change.
	SecondRelease Release = "b8e66e9dd4e2ff95a702047be6aa1b4cb513322e"
	// ThirdRelease is the first whose clients follow a membership change.
	ThirdRelease Release = "e4968a2bfa5f2d00c49c14210a8c426911f3c669"
	// FourthRelease added the MySQL, MongoDB and DynamoDB stores.
	FourthRelease Release = "3950e9d17707ffbc5582bb88ac33bb236284292b"
	// FifthRelease added the recipes.
	FifthRelease Release = "917feeac71556b3170a2cb5e36d4d3e22e08425c"
	// SixthRelease is the first whose waiters linger on Redis.
	SixthRelease Release = "ad3767b6ae922e96892366bc5c6d073c272feaab"
	// SeventhRelease is the first whose semaphores serve their waiters in order.
	SeventhRelease Release = "8c4bac553841be0d9c076b68c171dfe231a0f514"
	// LatestRelease is the most recent release.
	LatestRelease = SeventhRelease
)

// Releases lists all earlier releases, oldest first.
var Releases = []Release{FirstRelease, SecondRelease, ThirdRelease, FourthRelease, FifthRelease, SixthRelease, SeventhRelease}

// ReleasesSince returns the releases with which to run a mixed-version test that needs the features
// of oldest. So that CI does not grow with each release, those are only oldest and [LatestRelease],
// except under `make soak`.
func ReleasesSince(oldest Release) []Release {
	return soak.Pick(slices.Compact([]Release{oldest, LatestRelease}), Releases[slices.Index(Releases, oldest):])
}

// Before reports whether r is older than other.
func (r Release) Before(other Release) bool {
	return slices.Index(Releases, r) < slices.Index(Releases, other)
}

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
		// The release's own tests look for built servers in .cache/bin.
		if err := os.Symlink(cacheDir, filepath.Join(dir, ".cache")); err != nil {
			t.Fatal(err)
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
