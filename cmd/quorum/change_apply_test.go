//go:build linux

package main

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// awaitStderr waits until a process has written text to standard error.
func (r *running) awaitStderr(text string) {
	r.t.Helper()
	eventually(r.t, time.Minute, "the message "+text, func() bool { return strings.Contains(r.stderr.String(), text) })
}

// stillHolds checks that the lock of a job started by hold was never lost, and ends the job.
func (r *running) stillHolds() {
	r.t.Helper()
	if ended(r) {
		r.t.Fatalf("the job ended with code %d: %s", r.code, r.stderr)
	}
	r.signal(syscall.SIGTERM)
	r.expect(exit.Signal + int(syscall.SIGTERM))
}

func TestApplyStopsAtOldSetHoldersAndCanBeResumed(t *testing.T) {
	t.Parallel()
	all := directories(t, "a", "b", "c", "d", "e")
	old, toNext := strings.Join(all[:3], " "), repeatFlag("--new-store", all...)
	change := slices.Concat([]string{"change", "--max-ttl", shortTTL.String()}, toNext)
	apply := slices.Concat(change, []string{defaultLimit, "apply"})
	behind := hold(t, old, "behind", slices.Concat(shortLeases, []string{"--label", "old nightly"})...)
	follower := hold(t, old, "ahead", slices.Concat(shortLeases, toNext)...)

	r := runUndisturbed(t, old, apply...).expect(exit.Held)
	r.mentions("stopped at stage joining", "behind: held by old nightly", "quorum change apply again", "quorum change opened", "quorum change abandon")
	if strings.Contains(r.stderr.String(), "followed the change: ahead") {
		t.Errorf("a holder that follows the change is named: %s", r.stderr)
	}
	run(t, old, change...).expect(0).output("stage: joining")
	behind.stillHolds()

	r = begin(t, old, slices.Concat(change, []string{"--call-limit=3s", "apply"})...)
	r.awaitStderr("for the leases of the old set to expire")
	r.signal(syscall.SIGINT)
	r.expect(exit.Signal + int(syscall.SIGINT)).mentions("run quorum change apply again to resume")

	runUndisturbed(t, old, apply...).expect(0).output("reached stage opened", "stage: done", "replace the old configuration")
	run(t, strings.Join(all, " "), shortJob("ahead")...).expect(exit.Held)
	if r := runUndisturbed(t, old, apply...).expect(0); r.stderr.String() != "" {
		t.Errorf("apply is not a no-op after the change: %s", r.stderr)
	}
	follower.stillHolds()
}

func TestApplyIgnoresHoldersOfTheNewSet(t *testing.T) {
	t.Parallel()
	all := directories(t, "a", "b")
	change := []string{"change", "--max-ttl", shortTTL.String(), "--new-store", all[1]}
	run(t, all[0], append(change, "opened")...).expect(0)
	holder := hold(t, all[1], "key", shortLeases...)
	runUndisturbed(t, all[0], append(change, defaultLimit, "apply")...).expect(0).output("stage: done", "shut down a\n")
	holder.stillHolds()
}

func TestApplySucceedsIfAnotherRunOvertakesIt(t *testing.T) {
	t.Parallel()
	all := directories(t, "a", "b")
	change := []string{"change", "--max-ttl", shortTTL.String(), "--new-store", all[1]}
	run(t, all[0], append(change, "joining")...).expect(0)
	overtaken := begin(t, all[0], append(change, "--call-limit=3s", "--wait", "2m", "apply")...)
	overtaken.awaitStderr("checking that all holders")
	suspend(t, overtaken.Process)
	run(t, all[0], append(change, "done")...).expect(0)
	overtaken.signal(syscall.SIGCONT)
	overtaken.expect(0).output("stage: done")
}

func TestChangeNamesTheRemedyIfTheNewStoresWereUsedTooEarly(t *testing.T) {
	t.Parallel()
	all := directories(t, "a", "b")
	for _, store := range all {
		run(t, store, shortJob("key")...).expect(0)
	}
	change := []string{"change", "--max-ttl", shortTTL.String(), "--new-store", all[1]}
	run(t, all[0], change...).expect(exit.Mismatch).output("both sets are in use", "quorum init", "run quorum change apply")
	runUndisturbed(t, all[0], append(change, defaultLimit, "apply")...).expect(0).output("stage: done")
}

func TestApplyDoesNotAdvanceWithoutACompleteListing(t *testing.T) {
	t.Parallel()
	nodes, old := newRedisSet(t, 1)
	change := []string{"change", "--new-store", "redis://" + testserver.Redis(t).Addr + "?name=b"}
	run(t, old, append(change, "joining")...).expect(0)
	configureRedis(t, nodes[0], "acl", "setuser", "default", "-scan")
	run(t, old, append(change, "--wait", "10s", "apply")...).expect(exit.Outage).mentions("stopped at stage joining", "without a complete list of the locks: a: ")
	run(t, old, change...).expect(0).output("stage: joining")
}
