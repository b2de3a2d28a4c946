//go:build linux

package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// runDemo runs demos of increasing duration until one prints a match for every pattern. Its leases
// last one second, so a stalled machine may spend a whole demo without them. None may break a guarantee.
func runDemo(t *testing.T, set string, duration time.Duration, args []string, patterns ...string) *running {
	t.Helper()
	for ; ; duration *= 2 {
		r := run(t, set, append([]string{"demo", "--duration", duration.String()}, args...)...)
		out := r.stdout.String()
		missing := slices.IndexFunc(patterns, func(p string) bool { return !regexp.MustCompile(p).MatchString(out) })
		switch {
		case strings.Contains(r.stderr.String(), "please report"):
			t.Fatalf("%s%s", out, r.stderr)
		case missing < 0:
			return r.expect(0)
		case duration > 15*time.Second:
			t.Fatalf("the output does not match %s:\n%s%s", patterns[missing], out, r.stderr)
		}
	}
}

const demoAcquisitions = `(?m)^[1-9]\d* acquisition`

func TestDemoShowsExclusionAndIncreasingTokensWhileStoresFail(t *testing.T) {
	t.Parallel()
	r := runDemo(t, "redis://"+testserver.RefusingAddr(t), 4*time.Second, []string{"--seed", "3"},
		`worker \d acquired the lock, token \d+, votes [a-e] [a-e] [a-e]`, `store [a-e] killed`, `store [a-e] restarted`,
		`(?m)^overlaps: 0$`, `(?m)^tokens strictly increasing: yes \(\d+ tokens\)$`, demoAcquisitions)
	if out := r.stdout.String(); strings.Contains(out, "\x1b") || r.stderr.String() != "" {
		t.Errorf("want only plain lines when stdout is not a terminal, got:\n%q\n%s", out, r.stderr)
	}
}

func TestDemoDoesNotKillUserServers(t *testing.T) {
	t.Parallel()
	_, set := newRedisSet(t, 3)
	runDemo(t, "", time.Second, repeatFlag("--store", strings.Fields(set)...), demoAcquisitions, "no stores killed")
}

func TestDemoOnDeadServersFails(t *testing.T) {
	t.Parallel()
	run(t, "", "demo", "--duration", "300ms", "--store", "redis://"+testserver.RefusingAddr(t)).expect(exit.Failed)
}
