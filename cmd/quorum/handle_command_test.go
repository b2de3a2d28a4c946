//go:build linux

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/handle"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// runUnconfigured is like run in a directory where the configuration file is missing.
func runUnconfigured(t *testing.T, args ...string) *running {
	t.Helper()
	return runWith(t, []string{"QUORUM_CONFIG=missing.yaml"}, "", args...)
}

func mustParseHandle(t *testing.T, text string) handle.Handle {
	t.Helper()
	h, err := handle.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestHandleNeedsTheStoresOnlyElsewhere(t *testing.T) {
	t.Parallel()
	handle := acquire(t, stores(t), "key")
	for _, command := range []string{"held", "release"} {
		runElsewhere(t, stores(t), command, handle).expect(exit.Mismatch).mentions(`"key"`, "same stores")
		runElsewhere(t, "", command, "--config=missing.yaml", handle).expect(exit.Usage).mentions("missing.yaml")
		runUnconfigured(t, command, "--quiet", handle).expect(0)
	}
}

func TestHandleComesFromStandardInput(t *testing.T) {
	t.Parallel()
	set := stores(t)
	input := "exec <" + write(t, "handle", "\ufeff"+acquire(t, set, "key")+"\r\n")
	beginAfter(t, set, "exec </dev/null", "held", "-").expect(exit.Usage).mentions("is empty")
	beginAfter(t, set, "exec </dev/zero", "held", "-").expect(exit.Usage).mentions("not a complete handle")
	beginAfter(t, set, input, "held", "--stores-file=/dev/stdin", "-").expect(exit.Usage).mentions("cannot both")
	beginAfter(t, set, input, "release", "-").expect(0)
}

func TestHeldAndReleaseWaitOutAnOutage(t *testing.T) {
	t.Parallel()
	nodes, set := newRedisSet(t, 1)
	var commands []func() *running
	for place, directory := range map[string]string{"here": os.TempDir(), "elsewhere": t.TempDir()} {
		for _, command := range []string{"held", "release"} {
			handle := acquire(t, set, "--ttl=1m", defaultLimit, command+"-"+place)
			commands = append(commands, func() *running {
				return start(t, testserver.Command(t, binary, command, defaultLimit, handle), append(environment(set), "TMPDIR="+directory))
			})
		}
	}
	nodes[0].Stall()
	var waiting []*running
	for _, begin := range commands {
		waiting = append(waiting, begin())
	}
	for _, r := range waiting {
		eventually(t, time.Minute, "the command to wait", func() bool { return r.stderr.String() != "" })
	}
	nodes[0].Resume()
	for _, r := range waiting {
		r.expect(0).mentions("waiting up to 1m")
	}
	run(t, set, "status", "release-here").expect(0)
	run(t, set, "status", "release-elsewhere").expect(0)
}

// leaveInDoubt deletes the vote for key from the second of three stores, and stalls the third.
func leaveInDoubt(t *testing.T, nodes []*testserver.RedisNode, key string) {
	t.Helper()
	vote := "{quorum}:vote:" + key
	for _, node := range nodes {
		client := redisClient(t, node, "")
		eventually(t, time.Minute, "the vote", func() bool { return client.Exists(t.Context(), vote).Val() == 1 })
	}
	if err := redisClient(t, nodes[1], "").Del(t.Context(), vote).Err(); err != nil {
		t.Fatal(err)
	}
	nodes[2].Stall()
}

func TestDoubtAboutTheNextHolderDoesNotHideALoss(t *testing.T) {
	t.Parallel()
	nodes, set := newRedisSet(t, 3)
	released := acquire(t, set, "--ttl", shortTTL.String(), "key")
	run(t, set, "release", released).expect(0)
	acquire(t, set, "--ttl=1m", "key")
	if err := holderOf(t, set, "key").Kill(); err != nil { // it would repair the vote
		t.Fatal(err)
	}
	leaveInDoubt(t, nodes, "key")
	nodes[2].Stop()
	run(t, set, "held", released).expect(exit.Lost)
	run(t, set, "release", released).expect(exit.Lost)
}

func TestHeldChecksEveryKeyAgainAfterAnOutage(t *testing.T) {
	t.Parallel()
	nodes, set := newRedisSet(t, 3)
	handle := acquire(t, set, "--ttl=1m", "--also=b", "a")
	if err := holderOf(t, set, "a").Kill(); err != nil { // it would repair the vote
		t.Fatal(err)
	}
	leaveInDoubt(t, nodes, "a")
	held := beginAfter(t, set, "export TMPDIR="+t.TempDir(), "held", defaultLimit, handle)
	eventually(t, time.Minute, "the command to wait", func() bool { return held.stderr.String() != "" })
	for _, node := range nodes[:2] {
		if err := redisClient(t, node, "").Del(t.Context(), "{quorum}:vote:b").Err(); err != nil {
			t.Fatal(err)
		}
	}
	held.expect(exit.Lost).mentions(`no longer holds "b"`)
}

func TestReasonForALossOutlivesTheRenewer(t *testing.T) {
	t.Parallel()
	set := stores(t)
	handle := acquire(t, set, "--ttl=1m", "--also=other", "key")
	renewer := holderOf(t, set, "key")
	run(t, set, "force", "--yes", "--label=operator", "key").expect(0)
	run(t, set, "held", handle).expect(exit.Lost).mentions("by operator")
	awaitExit(t, renewer)
	runUnconfigured(t, "held", handle).expect(exit.Lost).mentions("by operator")
	run(t, set, "status", "other").expect(exit.Held)
	run(t, set, "release", handle).expect(exit.Lost).mentions("by operator")
	run(t, set, "status", "other").expect(0)
	if _, err := os.Stat(filepath.Dir(socketOf(t, handle))); err == nil {
		t.Error("the release has left the directory of the socket")
	}
}

func TestHeldPrintsTheSlot(t *testing.T) {
	t.Parallel()
	set := stores(t)
	for _, label := range []string{"first", "second"} {
		slot := run(t, set, "held", "--slot", acquire(t, set, "--slots=2", "--label", label, "pool")).expect(0).stdout.String()
		run(t, set, "status", "pool#"+strings.TrimSpace(slot)).expect(exit.Held).output(label)
	}
	run(t, set, "held", "--slot", acquire(t, set, "key")).expect(exit.Usage).mentions("without --slots")
}

// socketOf returns the path of the socket of a handle's renewer.
func socketOf(t *testing.T, text string) string { return handle.SocketPath(mustParseHandle(t, text)) }
