//go:build linux

package repocheck

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

var record = flag.String("record", "", "record the data that the release with this full commit hash stores")

const recordings = "internal/test/recorded/testdata"

// recorders maps each kind of recording to the backend in newStores that it needs.
var recorders = map[string]string{
	"files": "files", "sqlite": "SQLite", "redis": "Redis", "postgresql": "PostgreSQL", "etcd": "etcd", "consul": "Consul",
	"kubernetes": "Kubernetes", "kvstore": "files", "locker": "files", "recipes": "files",
}

// Tests build only the latest release, so its recordings are all that remains of it after the next one.
func TestLatestReleaseIsRecorded(t *testing.T) {
	for kind := range recorders {
		t.Run(kind, func(t *testing.T) {
			if *record != "" {
				recordRelease(t, testserver.Release(*record), kind)
			} else if found, _ := filepath.Glob(recordingOf(testserver.LatestRelease, kind) + "*.txt"); len(found) == 0 {
				t.Errorf("the data of release %v is not recorded; see internal/test/recorded/README.md", testserver.LatestRelease)
			}
		})
	}
}

// recordingOf returns the prefix of the files of a recording.
func recordingOf(release testserver.Release, kind string) string {
	return filepath.Join(recordings, string(release[:8]), kind)
}

func recordRelease(t *testing.T, release testserver.Release, kind string) {
	var sources []string
	for _, name := range []string{"main", "store", "directory", kind} {
		sources = append(sources, absolute(t, filepath.Join(recordings, "recorder", name+".go")))
	}
	program, output := filepath.Join(t.TempDir(), "recorder"), recordingOf(release, kind)
	testserver.Build(t, release.Tree(t), program, sources[0], sources[1:]...)
	if err := os.MkdirAll(filepath.Dir(output), 0o777); err != nil {
		t.Fatal(err)
	}
	dsn, _ := newStores[recorders[kind]](t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if out, err := exec.CommandContext(ctx, program, output, dsn).CombinedOutput(); err != nil {
		t.Fatalf("record %s: %v\n%s", kind, err, out)
	}
}
