//go:build linux

package main

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestTopRefreshesUntilQuit(t *testing.T) {
	t.Parallel()
	set := stores(t)
	hold(t, set, "first", "--label", "the night job")
	s := startInTerminal(t, set, binary, "top", "--interval", "200ms")
	s.waitFor("the night job")
	hold(t, set, "second")
	s.waitFor("second")
	s.send("q")
	s.waitFor("\x1b[?1049l") // leaves the alternate screen
	if code := s.code(); code != 0 {
		t.Errorf("after q: code %d", code)
	}
	for _, text := range []string{"\x1b[32m", "1 lock is held", "2 locks are held"} {
		if !strings.Contains(s.out.String(), text) {
			t.Errorf("%q was not shown:\n%q", text, s.out)
		}
	}

	s = startInTerminal(t, set, "env", "NO_COLOR=1", binary, "top")
	s.waitFor("2 locks are held")
	s.send("\x03")
	if code := s.code(); code != 0 || strings.Contains(s.out.String(), "\x1b[3") {
		t.Errorf("with NO_COLOR, after Ctrl-C: code %d, screen %q", code, s.out)
	}
}

func TestTopPrintsPlainTextWithoutTerminal(t *testing.T) {
	t.Parallel()
	set := stores(t)
	hold(t, set, "key")
	r := run(t, set, "top").expect(0)
	r.output("quorum available", "1 lock is held", "KEY", "key")
	if strings.Contains(r.stdout.String(), "\x1b") {
		t.Errorf("the output contains escape sequences: %q", r.stdout)
	}
	again := begin(t, set, "top", "--interval", "200ms")
	eventually(t, time.Minute, "three polls", func() bool { return strings.Count(again.stdout.String(), "1 lock is held") >= 3 })
	again.signal(syscall.SIGTERM)
	again.expect(0)
	run(t, set, "top", "key").expect(64).output("quorum status KEY")
	run(t, set, "top", "--interval", "1ms").expect(64).output("at least 200ms")
}

// TestTopFollowsMembershipChange changes the membership and updates the stores file while top is
// running, as an operator would.
func TestTopFollowsMembershipChange(t *testing.T) {
	t.Parallel()
	all := directories(t, "a", "b", "c", "d")
	file := filepath.Join(t.TempDir(), "stores")
	putLines(t, file, all[:3]...)
	run(t, "", shortJob("--stores-file", file, "key")...).expect(0)
	r := begin(t, "", "top", "--interval", "200ms", "--stores-file", file, "--max-ttl", shortTTL.String())
	eventually(t, time.Minute, "the old stores", func() bool { return strings.Contains(r.stdout.String(), "3 of 3 stores can vote") })
	run(t, "", append(append([]string{"change", "--stores-file", file, "--max-ttl", shortTTL.String()}, repeatFlag("--new-store", all...)...), "done")...).expect(0)
	putLines(t, file, all...)
	eventually(t, time.Minute, "the new stores", func() bool { return strings.Contains(r.stdout.String(), "4 of 4 stores can vote") })
	r.signal(syscall.SIGTERM)
	r.expect(0)
}
