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

func TestForceWithTokenEvictsOnlyThatHolder(t *testing.T) {
	t.Parallel()
	set := stores(t)
	first := acquire(t, set, "key")
	stale := tokenOf(t, set, first)
	run(t, set, "force", "key").expect(64).mentions("pass --yes --token " + stale + " to confirm")
	run(t, set, "release", first).expect(0)
	run(t, set, "force", "--yes", "--token", stale, "key").expect(0).output("already free")

	second := acquire(t, set, "--label", "successor", "key")
	run(t, set, "force", "--yes", "--token", stale, "key").expect(75).mentions("was not released", "successor")
	run(t, set, "force", "--yes", "--token", tokenOf(t, set, second), "key").expect(0).output("key is free")
	run(t, set, "release", second).expect(76)
}

func TestForceWithTokenTellsReadersFromAnEarlierWriter(t *testing.T) {
	t.Parallel()
	set := stores(t)
	writer := strings.TrimSpace(run(t, set, "run", "key", "--", "printenv", "QUORUM_TOKEN").expect(0).stdout.String())
	readers := tokenOf(t, set, acquire(t, set, "--shared", "key"))
	acquire(t, set, "--shared", "key") // receives the same token
	run(t, set, "force", "key").expect(64).mentions("pass --yes --token " + readers + " to confirm")
	run(t, set, "force", "--yes", "--token", writer, "key").expect(75)
	run(t, set, "force", "--yes", "--token", readers, "key").expect(0)
	run(t, set, "status", "key").expect(0)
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
