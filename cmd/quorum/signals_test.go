//go:build linux

package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
	"github.com/quorumlock/quorum/internal/test/soak"
)

func TestSignalsAreForwardedToChild(t *testing.T) {
	for _, sig := range []syscall.Signal{
		syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGINT,
	} {
		t.Run(sig.String(), func(t *testing.T) {
			script := fmt.Sprintf(`trap 'echo caught; exit 9' %d; echo started; while :; do sleep 0.01; done`, int(sig))
			r := begin(t, stores(t), "run", "key", "--", "sh", "-c", script)
			eventually(t, time.Minute, "the child to start", func() bool { return strings.Contains(r.stdout.String(), "started") })
			r.signal(sig)
			if r.expect(9); !strings.Contains(r.stdout.String(), "caught") {
				t.Errorf("the child did not receive %v: %s", sig, r.stdout)
			}
		})
	}
}

func TestSignalCancelsWaitForLock(t *testing.T) {
	t.Parallel()
	_, redis := newRedisSet(t, 3)
	for name, set := range map[string]string{"file": stores(t), "redis": redis} {
		hold(t, set, "held")
		for sig, code := range map[syscall.Signal]int{syscall.SIGINT: 130, syscall.SIGTERM: 143} {
			t.Run(name+" "+sig.String(), func(t *testing.T) {
				mark := filepath.Join(t.TempDir(), "started")
				r := begin(t, set, "run", "held", "--", "touch", mark)
				eventually(t, time.Minute, "the wait message", func() bool {
					return strings.Contains(r.stderr.String(), "waiting for")
				})
				r.signal(sig)
				r.expect(code)
				if _, err := os.Stat(mark); err == nil {
					t.Error("the command was started")
				}
				out := run(t, set, "status", "--json", "held").expect(75).stdout.String()
				if holders := regexp.MustCompile(`"owner":`).FindAllString(out, -1); len(holders) > 3 {
					t.Errorf("the waiter left votes behind:\n%s", out)
				}
			})
		}
	}
}

// This test sends SIGINT at about the moment when a waiting quorum acquires its lock.
// QUORUM_TEST_ROUNDS sets the number of rounds; by default it runs for about 15 seconds at most.
func TestSignalDuringAcquisitionLeaksNoLockOrProcess(t *testing.T) {
	rounds, limit := soak.Pick(60, 500), time.Now().Add(15*time.Second)
	if n, err := strconv.Atoi(setting("QUORUM_TEST_ROUNDS")); err == nil {
		rounds, limit = n, time.Now().Add(time.Hour)
	}
	_ = os.Unsetenv("QUORUM_TEST_ROUNDS") // quorum warns about unrecognized variables
	useLongTTL(t)
	set := stores(t)
	store, err := storeset.Open(t.Context(), []string{strings.Replace(set, "file:", "file://", 1)})
	if err != nil {
		t.Fatal(err)
	}
	locks, err := quorum.New(store, quorum.MaxTTL(10*time.Minute), quorum.CallLimit(testCallLimit))
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close(t.Context())
	random := rand.New(rand.NewPCG(47, 0))
	// The command prints its process ID and then blocks. A shell could miss the signal as it executes a program.
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	started, done := 0, 0
	wait := 50 * time.Millisecond // adapts, so that the command is started in about half of the rounds
	// A slow machine needs more rounds until the delay has adapted.
	adapting := func() bool { return (started == 0 || started == done) && done < 40 }
	for ; (done < rounds && time.Now().Before(limit) || adapting()) && !t.Failed(); done++ {
		mine, err := locks.Acquire(t.Context(), "key", quorum.Wait(time.Minute)) // the release may continue in the background
		if err != nil {
			t.Fatalf("round %d: the lock was not released: %v", done, err)
		}
		waiter := begin(t, set, "run", "key", "--", "cat", "/proc/self/stat", fifo)
		time.Sleep(time.Duration(random.Int64N(int64(30 * time.Millisecond))))
		if err := mine.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Duration(random.Int64N(int64(2 * wait))))
		waiter.signal(syscall.SIGINT)
		waiter.wait()
		if waiter.code != 130 {
			t.Errorf("round %d: code %d, want 130\n%s", done, waiter.code, waiter.stderr)
		}
		var pid int
		if _, err := fmt.Sscan(waiter.stdout.String(), &pid); err != nil {
			wait += wait / 5
			continue
		}
		wait -= wait / 5
		started++
		if alive(pid) {
			t.Errorf("round %d: the command outlived quorum", done)
		}
	}
	t.Logf("%d rounds, the child started in %d", done, started)
	if started == 0 || started == done {
		t.Errorf("the child started in %d of %d rounds, so the signals never raced with the acquisition", started, done)
	}
}
