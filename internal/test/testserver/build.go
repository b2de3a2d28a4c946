package testserver

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// cacheDir holds built servers and the last release. It is outside the checkout so that clones
// share it. scripts/servers uses the same directory.
var cacheDir = filepath.Join(cmp.Or(os.Getenv("XDG_CACHE_HOME"), filepath.Join(os.Getenv("HOME"), ".cache")), "quorum-test")

// Build compiles a package or a file, resolving modules from dir. If source is a pattern, program
// is a directory.
func Build(t testing.TB, dir, program, source string, flags ...string) {
	t.Helper()
	// Linking takes seconds. Unlike go build, go run keeps the executable in the build cache.
	args := slices.Concat([]string{"run", "-exec", "cp"}, flags, []string{source, program})
	if strings.HasSuffix(source, "...") {
		args = slices.Concat([]string{"build", "-o", program}, flags, []string{source})
	}
	cmd := exec.Command("go", args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s in %s: %v\n%s", source, dir, err, out)
	}
}

// Cached returns the path of a file or directory in the user's cache, and calls create if it is
// missing. The entry is renamed into place, so concurrent tests never see a partial one.
func Cached(t testing.TB, name string, create func(path string)) string {
	t.Helper()
	path := filepath.Join(cacheDir, name)
	if _, err := os.Stat(path); err == nil {
		return path
	}
	parent := filepath.Dir(path)
	if err := os.MkdirAll(parent, 0o777); err != nil {
		t.Fatal(err)
	}
	unfinished, err := os.MkdirTemp(parent, "unfinished-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(unfinished)
	created := filepath.Join(unfinished, filepath.Base(path))
	create(created)
	if err := os.Rename(created, path); err != nil {
		if _, exists := os.Stat(path); exists != nil {
			t.Fatal(err)
		}
	}
	return path
}
