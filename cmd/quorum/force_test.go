//go:build linux

package main

import (
	"strings"
	"testing"
)

func TestForceReleasesHeldLock(t *testing.T) {
	t.Parallel()
	set := stores(t)
	holder := hold(t, set, "key", "--ttl", shortTTL.String(), "--label", "worker")
	if r := run(t, set, "force", "key").expect(64); !strings.Contains(r.stderr.String(), "key is held by worker") {
		t.Errorf("force without --yes does not name the holder: %q", r.stderr)
	}
	r := run(t, set, "force", "--yes", "--label", "operator", "key").expect(0)
	if !strings.Contains(r.stdout.String(), "key is free") || !strings.Contains(r.stdout.String(), "it was held by worker") {
		t.Errorf("force does not report the release and the previous holder: %q", r.stdout)
	}
	run(t, set, "status", "key").expect(0)
	holder.wait()
	holder.expect(76)
	if text := holder.stderr.String(); !strings.Contains(text, `"key" was forcibly acquired by operator (`) {
		t.Errorf("the holder's error does not name the client that forced the lock:\n%s", text)
	}
}

func TestForceFiltersControlCharactersInTheKey(t *testing.T) {
	set := stores(t)
	for _, flag := range []string{"--yes", "--yes=false"} {
		r := run(t, set, "force", flag, "job\x1b[2J")
		if text := r.stdout.String() + r.stderr.String(); strings.Contains(text, "\x1b") || !strings.Contains(text, "job?[2J") {
			t.Errorf("force %s printed %q", flag, text)
		}
	}
}
