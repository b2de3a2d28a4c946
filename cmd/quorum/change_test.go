//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestChangeMigratesThroughAllStages(t *testing.T) {
	t.Parallel()
	all := directories(t, "a", "b", "c", "d")
	old, next := strings.Join(all[:3], " "), strings.Join(all[1:], " ")
	toNext := append([]string{"--max-ttl", shortTTL.String()}, repeatFlag("--new-store", all[1:]...)...)
	job := func(flags ...string) []string { return shortJob(append(flags, "key")...) }
	move := func(stage string) string {
		return run(t, old, append(append([]string{"change"}, toNext...), stage)...).expect(0).stdout.String()
	}
	between := repeatFlag("--new-store", all[1:]...)

	run(t, old, job()...).expect(0)
	out := move("joining")
	for _, line := range []string{"stage: joining", "a      old   joining", "b      both  joining", "d      new   joining"} {
		if !strings.Contains(out, line) {
			t.Errorf("the output does not contain %q:\n%s", line, out)
		}
	}
	run(t, old, job()...).expect(0)
	run(t, old, job(between...)...).expect(0)
	run(t, next, job()...).expect(exit.Mismatch)
	run(t, old, append(append([]string{"status"}, toNext...), "key")...).expect(0)

	r := run(t, old, append(append([]string{"change"}, toNext...), "opened")...).expect(0)
	if text := r.stderr.String(); !strings.Contains(text, "waiting 10s for the leases of the old set to expire") {
		t.Errorf("the wait is not reported: %s", text)
	}
	run(t, old, job()...).expect(exit.Mismatch)
	run(t, old, job(between...)...).expect(0)
	run(t, next, job()...).expect(0)

	move("done")
	run(t, old, job(between...)...).expect(0) // still works after that stage
	run(t, old, job()...).expect(exit.Mismatch)
	run(t, next, job()...).expect(0)
	if out := move("done"); !strings.Contains(out, "shut down a\n") { // repeating the step is a no-op
		t.Errorf("the output does not name the server to shut down:\n%s", out)
	}
}

func TestChangeCanBeAbandonedUntilOpened(t *testing.T) {
	t.Parallel()
	all := directories(t, "a", "b", "c", "d")
	old := strings.Join(all[:3], " ")
	toNext := append([]string{"change", "--max-ttl", shortTTL.String()}, repeatFlag("--new-store", all[1:]...)...)
	run(t, old, append(toNext, "joining")...).expect(0)
	run(t, old, append(toNext, "abandon")...).expect(0)
	run(t, old, shortJob("key")...).expect(0)
	run(t, old, append(toNext, "opened")...).expect(0)
	if r := run(t, old, append(toNext, "abandon")...).expect(exit.Mismatch); !strings.Contains(r.stderr.String(), "complete it") {
		t.Errorf("the error does not explain that it is too late to abandon: %s", r.stderr)
	}
}

func TestChangeCommandReportsIndependentlyUsedSets(t *testing.T) {
	all := directories(t, "a", "b")
	run(t, all[0], "run", "--try", "key", "--", "true").expect(0)
	run(t, all[1], "run", "--try", "key", "--", "true").expect(0) // uses only the new set before it is opened
	if r := run(t, all[0], "change", "--new-store", all[1]).expect(exit.Mismatch); !strings.Contains(r.stdout.String(), "both sets are in use") {
		t.Errorf("the output does not report that both sets are in use:\n%s", r.stdout)
	}
	run(t, all[0], "run", "--try", "--new-store", all[1], "key", "--", "true").expect(exit.Mismatch)
}

func TestChangeCommandRejectsInvalidChanges(t *testing.T) {
	all := directories(t, "a", "b")
	run(t, all[0], "change", "joining").expect(exit.Usage)
	run(t, all[0], "change", "--new-store", all[1], "joined").expect(exit.Usage)
	run(t, all[0], "change", "--new-store", all[0], "done").expect(exit.Usage) // the old and new sets are identical
	run(t, all[1], "run", "--max-ttl", "3m", "key", "--", "true").expect(0)    // assigns the store to a third set
	if r := run(t, all[0], "change", "--new-store", all[1], "done").expect(exit.Mismatch); !strings.Contains(r.stderr.String(), `"b"`) {
		t.Errorf("the error does not name the store: %s", r.stderr)
	}
	away := "redis://" + testserver.RefusingAddr(t) + "?name=z"
	if r := run(t, away, "change", "--new-max-ttl", "2m", "--wait", "2s", "done").expect(exit.Outage); !strings.Contains(r.stderr.String(), "z") {
		t.Errorf("the error does not name the store: %s", r.stderr)
	}
}

// An operator replaces a server by adding a file on each machine. Cron jobs that use the
// system-wide stores keep working from before the change until the old server is removed.
func TestCronJobsContinueDuringMembershipChange(t *testing.T) {
	maxTTL := shortTTL.String() // the change waits this long once
	nodes, old := newRedisSet(t, 3, "--max-ttl", maxTTL)
	dsns := append(strings.Fields(old)[1:], fmt.Sprintf("redis://%s/0?name=d", testserver.Redis(t).Addr))
	newFile := filepath.Join(filepath.Dir(systemFile), "new-stores")
	put := func(path string, dsns []string) {
		t.Helper()
		putLines(t, path, dsns...)
		t.Cleanup(func() { _ = os.Remove(path) })
	}
	put(systemFile, strings.Fields(old))
	put(systemFile+".yaml", []string{"max_ttl: " + maxTTL, "ttl: " + maxTTL})

	tokens := filepath.Join(t.TempDir(), "tokens")
	var runs atomic.Int32
	var crons sync.WaitGroup
	stop := make(chan struct{})
	for range 2 {
		crons.Go(func() { // ends when stop is closed
			for {
				select {
				case <-stop:
					return
				default:
				}
				r := begin(t, "", "run", "--wait", "1m", "job", "--", "sh", "-c", "echo $QUORUM_TOKEN >>"+tokens+"; sleep 0.1")
				if <-r.ended; r.code != 0 {
					t.Errorf("a job exited with code %d: %s", r.code, r.stderr)
				}
				runs.Add(1)
			}
		})
	}
	defer crons.Wait()
	defer close(stop)
	awaitJobs := func(when string) {
		t.Helper()
		enough := runs.Load() + 6
		eventually(t, time.Minute, "jobs to run "+when, func() bool { return runs.Load() >= enough })
	}
	awaitJobs("before the change")
	put(newFile, dsns)
	awaitJobs("with both lists, before the change")
	hold(t, old, "long") // uses only the old list
	waiter := begin(t, "", "run", "long", "--", "true")
	eventually(t, time.Minute, "the waiter to block", func() bool { return strings.Contains(waiter.stderr.String(), "waiting") })
	for _, step := range []string{"joining", "opened", "done"} {
		if r := run(t, "", "change", step).expect(0); !strings.Contains(r.stdout.String(), "stage: "+step) {
			t.Errorf("quorum change %s:\n%s", step, r.stdout)
		}
		awaitJobs("after " + step)
	}
	waiter.expect(0)
	if err := os.Rename(newFile, systemFile); err != nil {
		t.Fatal(err)
	}
	nodes[0].Terminate()
	awaitJobs("with the new list")
	text, err := os.ReadFile(tokens)
	if err != nil {
		t.Fatal(err)
	}
	last := 0
	for word := range strings.FieldsSeq(string(text)) {
		if token, _ := strconv.Atoi(word); token <= last {
			t.Errorf("token %d follows %d, want increasing tokens", token, last)
		} else {
			last = token
		}
	}
}

// Before and after the joining step, the change reports the locks that the next step would invalidate.
func TestChangeListsUnmigratedHolders(t *testing.T) {
	t.Parallel()
	all := directories(t, "a", "b", "c", "d")
	old := strings.Join(all[:3], " ")
	change := append([]string{"change"}, repeatFlag("--new-store", all[1:]...)...)
	hold(t, old, "behind", "--label", "old nightly")
	run(t, old, append(change, "joining")...).expect(0)
	hold(t, old, "ahead", repeatFlag("--new-store", all[1:]...)...)
	eventually(t, time.Minute, "only the old holder to be named", func() bool { // the other holder's marker may arrive late
		text := run(t, old, change...).expect(0).stdout.String()
		return strings.Contains(text, "have not followed the change yet: behind: held by old nightly") && !strings.Contains(text, "ahead") &&
			!strings.Contains(text, core.MarkerPrefix)
	})
	if r := run(t, old, "change", "--new-store", all[3]).expect(exit.Mismatch); !strings.Contains(r.stdout.String(), "the same two sets") {
		t.Errorf("a conflicting list of new stores is not reported:\n%s", r.stdout)
	}
	opening := begin(t, old, append(change, "opened")...)
	eventually(t, time.Minute, "the warning", func() bool {
		return strings.Contains(opening.stderr.String(), "have not followed the change: behind: held by old nightly")
	})
}

// A nested quorum takes part in the same change and does not wait for its own caller.
func TestNestedRunInheritsMembershipChange(t *testing.T) {
	all := directories(t, "a", "b", "c", "d")
	old := strings.Join(all[:3], " ")
	flags := repeatFlag("--new-store", all[1:]...)
	run(t, old, "run", "--try", "key", "--", "true").expect(0)
	run(t, old, append(append([]string{"change"}, flags...), "joining")...).expect(0)
	inner := func(args ...string) []string {
		return append(append(append([]string{"run", "--try"}, flags...), "outer", "--", binary), args...)
	}
	if r := run(t, old, inner("config")...).expect(0); !strings.Contains(r.stdout.String(), "new_stores") {
		t.Errorf("unexpected settings in the nested quorum:\n%s", r.stdout)
	}
	run(t, old, inner("run", "other", "--", "true")...).expect(0)
	run(t, old, inner("run", "outer", "--", "true")...).expect(exit.Held)

	t.Setenv("QUORUM_NEW_STORES", all[3]) // does not apply to the stores given by the flag
	if r := run(t, "", "run", "--try", "--store", stores(t), "key", "--", binary, "config").expect(0); strings.Contains(r.stdout.String(), "new_stores") {
		t.Errorf("unexpected settings in the nested quorum:\n%s", r.stdout)
	}
}
