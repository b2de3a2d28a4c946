//go:build linux

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

// putLines replaces a file atomically, because a running quorum may read it at any time.
func putLines(t *testing.T, path string, lines ...string) {
	t.Helper()
	if err := os.WriteFile(path+".tmp", []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		t.Fatal(err)
	}
}

// applyOnceFollowed repeats quorum change apply while it stops for a job that is slow to notice an edit.
func applyOnceFollowed(t *testing.T, flags ...string) {
	t.Helper()
	var r *running
	eventually(t, time.Minute, "the job to follow", func() bool {
		r = runUndisturbed(t, "", slices.Concat([]string{"change", defaultLimit}, flags, []string{"apply"})...)
		return r.code != exit.Held
	})
	r.expect(0)
}

func TestRunFollowsEditsOfTheStoreFiles(t *testing.T) {
	t.Parallel()
	all, dir := directories(t, "a", "b", "c", "d"), t.TempDir()
	current, next := filepath.Join(dir, "stores"), filepath.Join(dir, "new-stores")
	flags := []string{"--max-ttl", shortTTL.String(), "--stores-file", current, "--new-stores-file", next}
	putLines(t, current, all[0])
	putLines(t, next)
	holder := hold(t, "", "key", slices.Concat(flags, []string{"--ttl", shortTTL.String()})...)

	putLines(t, next, all[1]+" "+all[2])
	holder.awaitStderr("one DSN per line")

	putLines(t, next, all[1])
	eventually(t, time.Minute, "the job to follow", func() bool {
		return !strings.Contains(run(t, "", slices.Concat([]string{"change"}, flags, []string{"joining"})...).stdout.String(), "held by")
	})
	putLines(t, next, all[2])
	holder.awaitStderr("the change may have begun")
	run(t, all[0], "change", "--max-ttl", shortTTL.String(), "--new-store", all[1], "abandon").expect(0)

	applyOnceFollowed(t, flags...) // the job retries the rejected edit
	if err := os.Rename(next, current); err != nil {
		t.Fatal(err)
	}
	putLines(t, next, all[3])
	applyOnceFollowed(t, flags...)

	run(t, all[3], shortJob("key")...).expect(exit.Held)
	holder.stillHolds()
	if n := strings.Count(holder.stderr.String(), "keeping the previous configuration"); n != 2 {
		t.Errorf("%d warnings, want one for each rejected edit: %s", n, holder.stderr)
	}
}

// The default margin of a TTL of 35s exceeds what remains of a lease of 10s when it is renewed.
func TestRunSurvivesAMaxTTLBelowItsMargin(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "quorum.yaml")
	settings := []string{"stores: " + stores(t), "max_ttl: 35s"}
	putLines(t, file, settings...)
	holder := hold(t, "", "key", "--config", file, "--ttl", "35s")
	putLines(t, file, append(settings, "new_max_ttl: "+shortTTL.String())...)
	applyOnceFollowed(t, "--config", file)
	run(t, "", "run", "--try", "--config", file, "key", "--", "true").expect(exit.Held) // the default TTL is capped too
	holder.stillHolds()
}
