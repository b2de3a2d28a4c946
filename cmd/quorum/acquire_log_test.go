//go:build linux

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/testserver"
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
	h.renewer = holderOf(t, set, mustParseHandle(t, h.handle).last().key)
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

func TestReleaseFromElsewhereIsNotAnOverlap(t *testing.T) {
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
			h.check().expect(0)
		})
	}
}

// A script that ends with a release by another user exits before the next renewal.
func TestReleaseFromElsewhereBeforeTheScriptExitsIsNotAnOverlap(t *testing.T) {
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
			h.check().expect(0)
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

func TestKilledScriptDoesNotHideAnOverlap(t *testing.T) {
	t.Parallel()
	nodes, set := newRedisSet(t, 1)
	h, script := acquireForScript(t, set)
	if err := redisClient(t, nodes[0], "").Del(t.Context(), "{quorum}:vote:key").Err(); err != nil {
		t.Fatal(err)
	}
	h.runSuccessor()
	script.signal(syscall.SIGKILL)
	h.check().expect(exit.Failed).output("two holders")
}

// Redis reports to the successor that a deleted vote was released. Neither a late release from elsewhere
// nor the renewer's own release may be taken for the cause.
func TestDeletedVoteIsAnOverlap(t *testing.T) {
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
			runElsewhere(t, set, "release", h.handle).expect(exit.Lost)
			run(t, set, notice, h.handle).expect(exit.Lost)
			h.check().expect(exit.Failed).output("two holders")
		})
	}
}

func TestWipedStoreIsAnOverlap(t *testing.T) {
	t.Parallel()
	nodes, set := newRedisSet(t, 1)
	h := acquireLogged(t, set)
	configureRedis(t, nodes[0], "FLUSHALL")
	run(t, set, "init", "--yes").expect(0)
	h.runSuccessor()
	run(t, set, "held", h.handle).expect(exit.Lost)
	h.check().expect(exit.Failed).output("two holders")
}

func TestOnlyReleasedLeasesAreLoggedAsReleasedElsewhere(t *testing.T) {
	t.Parallel()
	h := acquireLogged(t, stores(t), "--also=other")
	run(t, h.set, "force", "--yes", "key").expect(0)
	run(t, h.set, "held", h.handle).expect(exit.Lost)
	awaitExit(t, h.renewer)
	if log := outputFile(h.log).String(); strings.Contains(log, "elsewhere") {
		t.Errorf("a forced or abandoned lease was logged as released:\n%s", log)
	}
	run(t, h.set, "status", "other").expect(exit.Held)
}

// An empty store joins the set of the first acquisition that it receives, and then rejects all other sets.
func TestEndOfALoggedHoldLeavesAWipedStoreEmpty(t *testing.T) {
	t.Parallel()
	for _, stopped := range []string{"renewer", "script"} {
		t.Run(stopped, func(t *testing.T) {
			t.Parallel()
			nodes, set := newRedisSet(t, 1)
			h, script := acquireForScript(t, set)
			configureRedis(t, nodes[0], "FLUSHALL")
			process := map[string]*os.Process{"renewer": h.renewer, "script": script.Process}[stopped]
			if err := process.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			awaitExit(t, h.renewer)
			if keys, err := redisClient(t, nodes[0], "").Keys(t.Context(), "*").Result(); err != nil || len(keys) > 0 {
				t.Errorf("the wiped store has the keys %q (%v), want none", keys, err)
			}
		})
	}
}

// A removed store may have been shut down or wiped for another set.
func TestEndOfALoggedHoldDoesNotQueryARemovedStore(t *testing.T) {
	t.Parallel()
	nodes, removed := newRedisSet(t, 1, recoveryFlag)
	added, dir := testserver.Redis(t), t.TempDir()
	current, next := filepath.Join(dir, "stores"), filepath.Join(dir, "new-stores")
	flags := []string{recoveryFlag, "--stores-file", current, "--new-stores-file", next}
	putLines(t, current, removed)
	putLines(t, next)
	handle := acquire(t, "", append(flags, "--ttl", shortTTL.String(), "--log", filepath.Join(dir, "log"), "key")...)
	putLines(t, next, "redis://"+added.Addr+"/0?name=b")
	applyOnceFollowed(t, flags...)
	run(t, "", "held", handle).expect(0)
	configureRedis(t, nodes[0], "CONFIG", "SET", "slowlog-log-slower-than", "0") // it then records every command
	configureRedis(t, nodes[0], "SLOWLOG", "RESET")

	configureRedis(t, added, "DEL", "{quorum}:vote:key") // a forced lock would not start the search
	run(t, "", "release", handle).expect(exit.Lost)
	commands, err := redisClient(t, nodes[0], "").SlowLogGet(t.Context(), -1).Result()
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range commands {
		if slices.Contains(command.Args, "{quorum}:vote:key") {
			t.Fatalf("the removed store received %q", command.Args)
		}
	}
}
