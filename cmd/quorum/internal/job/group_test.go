//go:build unix

package job

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// TestMain makes the test binary act as the processes of a job, on a system that cannot adopt orphans.
func TestMain(m *testing.M) {
	role := ""
	if len(os.Args) > 1 {
		role = os.Args[1]
	}
	act, ok := map[string]func([]string) (int, error){"relay": actAsRelay, "parent": actAsParent, "holder": actAsHolder}[role]
	if !ok {
		os.Exit(m.Run())
	}
	adoptsOrphans, showsSignalsAfterExit = false, false
	code, err := act(os.Args[2:])
	if err != nil {
		fmt.Fprintln(os.Stderr, role, err)
		code = 1
	}
	os.Exit(code)
}

func actAsRelay(args []string) (int, error) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	argv := slices.Concat(args[:len(args)-1], []string{"/bin/sh", "-c"}, args[len(args)-1:]) // a wrapper may precede the script
	code, _, err := Relay([]string{"parent"}, Plan{Holder: []string{"holder"}, Path: argv[0], Argv: argv}, signals)
	return code, err
}

func actAsParent(args []string) (int, error) {
	p, err := ConnectToRelay(args[0])
	if err != nil {
		return 0, err
	}
	return p.Run(nil)
}

// actAsHolder has a lease that SIGUSR1 revokes. It passes its process ID to the child in HOLDER.
func actAsHolder([]string) (int, error) {
	h, err := ConnectToParent()
	if err != nil {
		return 0, err
	}
	lease := newFakeLease(time.Hour)
	revoked, stop := signal.NotifyContext(context.Background(), syscall.SIGUSR1)
	defer stop()
	context.AfterFunc(revoked, func() { lease.cancel(nil) })
	supervisor := &Supervisor{Lease: lease, OnStop: func(error) {}, OnWait: func([]Process) {}}
	result, lost := h.Run(append(os.Environ(), fmt.Sprint("HOLDER=", os.Getpid())), supervisor, nil)
	return result.Code, lost
}

func await(t *testing.T, condition string, met func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !met(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting for %s", condition)
		}
	}
}

func anyRunning(pids ...int) bool {
	all, _ := processTable()
	return slices.ContainsFunc(all, func(p process) bool { return slices.Contains(pids, p.pid) && p.state != 'Z' })
}

func TestJobIsStoppedByItsProcessGroup(t *testing.T) {
	type job struct{ relay, parent, holder int }
	for name, stop := range map[string]func(job) error{
		"lost lock":            func(j job) error { return syscall.Kill(j.holder, syscall.SIGUSR1) },
		"SIGTERM":              func(j job) error { return syscall.Kill(j.relay, syscall.SIGTERM) },
		"relay killed":         func(j job) error { return syscall.Kill(j.relay, syscall.SIGKILL) },
		"parent killed":        func(j job) error { return syscall.Kill(j.parent, syscall.SIGKILL) },
		"holder killed":        func(j job) error { return syscall.Kill(j.holder, syscall.SIGKILL) },
		"relay's group killed": func(j job) error { return syscall.Kill(-j.relay, syscall.SIGKILL) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			program, err := os.Executable()
			if err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(t.TempDir(), "pids")
			// The relay inherits a helper. The job leaves an orphan with an empty environment.
			script := `echo $HELPER $PPID $HOLDER $$ $(env -i /bin/sleep 1000 >/dev/null & echo $!) >` + file + `; exec sleep 1000`
			relay := testserver.Command(t, "/bin/sh", "-c", `sleep 1000 & HELPER=$! exec "$0" relay "$1"`, program, script)
			relay.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
			if err := relay.Start(); err != nil {
				t.Fatal(err)
			}
			var pids []int
			defer func() { // testserver.Command kills descendants only on Linux
				_ = syscall.Kill(-relay.Process.Pid, syscall.SIGKILL)
				if t.Failed() && len(pids) > 1 {
					_ = syscall.Kill(-pids[1], syscall.SIGKILL)
				}
				_ = relay.Wait()
			}()
			await(t, "the job to start", func() bool {
				text, _ := os.ReadFile(file)
				pids = nil
				for word := range strings.FieldsSeq(string(text)) {
					pid, _ := strconv.Atoi(word)
					pids = append(pids, pid)
				}
				return len(pids) == 5
			})
			if err := stop(job{relay.Process.Pid, pids[1], pids[2]}); err != nil {
				t.Fatal(err)
			}
			await(t, "the job to exit", func() bool { return !anyRunning(pids[1:]...) })
			if name != "relay's group killed" && !anyRunning(pids[0]) {
				t.Error("the inherited helper was killed")
			}
		})
	}
}

func TestJobOnATerminalExcludesOtherMembersOfItsGroup(t *testing.T) {
	const script, relay, parent, holder, earlierDaemon = 10, 11, 12, 13, 14
	before := []process{
		{pid: script, parent: 2, group: script}, {pid: relay, parent: script, group: script}, {pid: parent, parent: relay, group: script},
		{pid: holder, parent: parent, group: script}, {pid: earlierDaemon, parent: 1, group: script},
	}
	now := append(before[:len(before):len(before)],
		process{pid: 20, parent: parent, group: script}, // the child
		process{pid: 21, parent: 1, group: script},      // an orphan
		process{pid: 22, parent: 21, group: 22},         // its child in another group
		process{pid: 30, parent: script, group: script}, // the script's next command
		process{pid: 31, parent: 1, group: 31},
	)
	var got []int
	for _, p := range (tree{root: parent, except: holder, group: sharedGroup(script, before)}).within(now) {
		got = append(got, p.pid)
	}
	if slices.Sort(got); !slices.Equal(got, []int{20, 21, 22}) {
		t.Errorf("the job consists of %v, want 20, 21 and 22", got)
	}
}

// A nested quorum run creates a process group for its own job, as timeout(1) does. An orphan in that
// group has never left the group in which it was started.
func TestNestedJobIsStoppedByItsProcessGroup(t *testing.T) {
	t.Parallel()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "pids")
	relay := testserver.Command(t, program, "relay", `OUTER=$HOLDER exec "$PROGRAM" relay "$INNER"`)
	relay.Env = append(os.Environ(), "PROGRAM="+program,
		`INNER=trap '' TERM; echo $OUTER $(sleep 1000 >/dev/null & echo $!) >`+file+`; trap - TERM; exec sleep 1000`)
	relay.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := relay.Start(); err != nil {
		t.Fatal(err)
	}
	var words []string
	await(t, "the job to start", func() bool {
		text, _ := os.ReadFile(file)
		words = strings.Fields(string(text))
		return len(words) == 2
	})
	holder, _ := strconv.Atoi(words[0])
	orphan, _ := strconv.Atoi(words[1])
	if err := syscall.Kill(holder, syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	_ = relay.Wait() // it reports the lost lock
	if anyRunning(orphan) {
		_ = syscall.Kill(orphan, syscall.SIGKILL)
		t.Error("an orphan of the nested job has outlived the outer lock")
	}
}
