//go:build linux

package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// loggedHold is a lock on "key" from quorum acquire --log. Its TTL is so long that the renewer notices
// nothing until the test contacts it.
type loggedHold struct {
	t                *testing.T
	set, log, handle string
	renewer          *os.Process
}

func acquireLogged(t *testing.T, set string, flags ...string) *loggedHold {
	t.Helper()
	h := &loggedHold{t: t, set: set, log: filepath.Join(t.TempDir(), "log")}
	h.handle = acquire(t, set, append(flags, "--ttl=1m", "--log", h.log, "key")...)
	h.renewer = holderOf(t, set, mustParseHandle(t, h.handle).Last().Key)
	return h
}

// acquireForScript is like acquireLogged with --pid. It also returns the script.
func acquireForScript(t *testing.T, set string, flags ...string) (*loggedHold, *running) {
	t.Helper()
	script := start(t, testserver.Command(t, "sleep", "1000"), os.Environ())
	return acquireLogged(t, set, append(flags, "--pid", strconv.Itoa(script.Process.Pid))...), script
}

// runSuccessor takes the lock and releases it.
func (h *loggedHold) runSuccessor(flags ...string) {
	h.t.Helper()
	run(h.t, h.set, "release", acquire(h.t, h.set, append(flags, "--try", "--log", h.log, "key")...)).expect(0)
}

// check waits for the renewer to exit and checks the log.
func (h *loggedHold) check() *running {
	h.t.Helper()
	awaitExit(h.t, h.renewer)
	return run(h.t, "", "check", "--skew=0", h.log)
}

func TestReleaseFromElsewhereIsInconclusive(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		flags, successor []string
		notice           string // the subcommand that makes the renewer notice
	}{
		"noticed by held":    {notice: "held"},
		"noticed by release": {notice: "release"},
		"shared":             {flags: []string{"--shared"}, notice: "held"},
		"two keys":           {flags: []string{"--also=other"}, successor: []string{"--also=other"}, notice: "held"},
		"slot":               {flags: []string{"--slots=1"}, successor: []string{"--slots=1"}, notice: "held"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := acquireLogged(t, stores(t), c.flags...)
			runElsewhere(t, h.set, "release", h.handle).expect(0)
			h.runSuccessor(c.successor...)
			run(t, h.set, c.notice, h.handle).expect(exit.Lost)
			h.check().expect(exit.Outage).output("inconclusive case")
		})
	}
}

// A script that ends with a release by another user exits before the next renewal.
func TestReleaseFromElsewhereBeforeTheScriptExitsIsInconclusive(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ flags, successor []string }{
		"plain":    {},
		"shared":   {flags: []string{"--shared"}},
		"two keys": {flags: []string{"--also=other"}, successor: []string{"--also=other"}},
		"slot":     {flags: []string{"--slots=1"}, successor: []string{"--slots=1"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, script := acquireForScript(t, stores(t), c.flags...)
			runElsewhere(t, h.set, "release", h.handle).expect(0)
			h.runSuccessor(c.successor...)
			script.signal(syscall.SIGKILL)
			h.check().expect(exit.Outage).output("inconclusive case")
		})
	}
}

func TestKilledScriptIsNotLoggedAsReleased(t *testing.T) {
	t.Parallel()
	h, script := acquireForScript(t, stores(t))
	script.signal(syscall.SIGKILL)
	awaitExit(t, h.renewer)
	if log := outputFile(h.log).String(); strings.Contains(log, "lock released") {
		t.Errorf("an abandoned lease was logged as released:\n%s", log)
	}
	run(t, h.set, "status", "key").expect(exit.Held)
}

func TestReleaseThroughTheRenewerPasses(t *testing.T) {
	t.Parallel()
	h := acquireLogged(t, stores(t))
	run(t, h.set, "release", h.handle).expect(0)
	h.runSuccessor()
	h.check().expect(0)
}

// The log of a real overlap looks like that of a release from elsewhere, but it must not pass.
func TestDeletedVoteDoesNotPass(t *testing.T) {
	t.Parallel()
	for _, notice := range []string{"held", "release"} {
		t.Run("noticed by "+notice, func(t *testing.T) {
			t.Parallel()
			nodes, set := newRedisSet(t, 1)
			h := acquireLogged(t, set)
			if err := redisClient(t, nodes[0], "").Del(t.Context(), "{quorum}:vote:key").Err(); err != nil {
				t.Fatal(err)
			}
			h.runSuccessor()
			run(t, set, notice, h.handle).expect(exit.Lost)
			h.check().expect(exit.Outage).output("inconclusive case")
		})
	}
}
