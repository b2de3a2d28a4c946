//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// terminalSession is a program running in a pseudoterminal.
type terminalSession struct {
	t    *testing.T
	cmd  *exec.Cmd
	file *os.File
	out  *buffer
}

// startShell starts an interactive shell, with quorum in $q.
func startShell(t *testing.T, set string) *terminalSession {
	t.Helper()
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("bash is not installed")
	}
	s := startInTerminal(t, set, "bash", "--norc", "--noprofile", "-i")
	s.waitFor("$ ")
	return s
}

func startInTerminal(t *testing.T, set, name string, args ...string) *terminalSession {
	t.Helper()
	s := &terminalSession{t: t, out: &buffer{}}
	var reading sync.WaitGroup
	t.Cleanup(func() { // after the processes that keep the terminal open have been killed
		reading.Wait()
		_ = s.file.Close()
	})
	s.cmd = testserver.Command(t, name, args...)
	s.cmd.Env = append(os.Environ(), storeset.Variable+"="+set, "PS1=$ ", "HISTFILE=", "TERM=xterm", "q="+binary)
	var err error
	if s.file, err = pty.Start(s.cmd); err != nil {
		t.Fatal(err)
	}
	reading.Go(func() { _, _ = s.file.WriteTo(s.out) }) // ends with the terminal
	t.Cleanup(func() {
		_ = s.cmd.Wait() // the process is killed when the test's context is canceled
	})
	return s
}

func (s *terminalSession) send(text string) {
	s.t.Helper()
	if _, err := s.file.WriteString(text); err != nil {
		s.t.Fatal(err)
	}
}

// waitFor waits for text on the terminal.
func (s *terminalSession) waitFor(text string) {
	s.t.Helper()
	for end := time.Now().Add(time.Minute); !strings.Contains(s.out.String(), text); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("timed out waiting for %q on the terminal:\n%s", text, s.out)
		}
	}
}

// clear discards the output collected so far.
func (s *terminalSession) clear() {
	s.out.mu.Lock()
	defer s.out.mu.Unlock()
	s.out.text.Reset()
}

func (s *terminalSession) code() int {
	_ = s.cmd.Wait()
	return s.cmd.ProcessState.ExitCode()
}

// interruptible returns a command line that prints "started" and runs until it is interrupted. A
// shell could miss the signal as it executes a program.
func interruptible(t *testing.T) string { return "cat " + write(t, "message", "started\n") + " -" }

// awaitSuspended waits until the process whose ID is in file has been suspended. A shell reports
// a job as stopped as soon as quorum run is.
func awaitSuspended(t *testing.T, file string) {
	t.Helper()
	status := outputFile(fmt.Sprintf("/proc/%d/status", pids(t, file, 1)[0]))
	eventually(t, time.Minute, "the child to be suspended", func() bool { return strings.Contains(status.String(), "State:\tT") })
}

func TestChildRunsInTerminalForeground(t *testing.T) {
	t.Parallel()
	s := startInTerminal(t, stores(t), binary, "run", "key", "--", "sh", "-c", `
		if read -r _ _ _ _ group _ _ foreground _ </proc/self/stat; then echo "foreground: $((group == foreground))"; fi
		read -r line; echo read: $line; exit 5`)
	if runtime.GOOS == "linux" {
		s.waitFor("foreground: 1")
	}
	s.send("hello\n")
	s.waitFor("read: hello")
	if code := s.code(); code != 5 {
		t.Errorf("code %d, want 5", code)
	}
}

func TestChildReceivesCtrlCOnce(t *testing.T) {
	useLongTTL(t)
	set := stores(t)
	// Until the parent has left the terminal's session, it receives Ctrl-C too.
	const awaitParent = `until [ "$(cut -d ' ' -f 6 /proc/$PPID/stat)" = $PPID ]; do sleep 0.01; done; `
	s := startInTerminal(t, set, binary, "run", "key", "--", "sh", "-c", awaitParent+
		`trap 'echo int; n=$((n+1))' INT; echo started; while [ "$n" != 1 ]; do sleep 0.01; done; sleep 0.2; echo "n is $n"; exit $n`)
	s.waitFor("started")
	s.send("\x03")
	s.waitFor("n is 1")
	if code := s.code(); code != 1 {
		t.Errorf("code %d, want 1", code)
	}
	awaitFree(t, set, "key")
}

// Typed text is split by quotes, so that assertions match the output but not the echo.

func TestSuspendedJobKeepsLockAndResumes(t *testing.T) {
	t.Parallel()
	set, file := stores(t), filepath.Join(t.TempDir(), "pid")
	s := startShell(t, set)
	s.send(`"$q" run --ttl 10s key -- sh -c 'echo $$ >` + file + `; echo start''ed; read -r line; echo "got $line"; exit 3'` + "\n")
	s.waitFor("started")
	s.send("\x1a")
	s.waitFor("Stopped")
	awaitSuspended(t, file)
	s.clear()
	s.send("echo shell has ter''minal\n") // the shell has its terminal back
	s.waitFor("shell has terminal")
	runUndisturbed(t, set, "run", "--wait", "11s", "key", "--", "true").expect(exit.Held) // the lock stays held for longer than its TTL
	s.send("fg\n")
	time.Sleep(50 * time.Millisecond) // the child gets the line even if it is typed ahead
	s.send("input\n")
	s.waitFor("got input")
	s.clear()
	s.send("echo code $?\n")
	s.waitFor("code 3")
	awaitFree(t, set, "key")
}

func TestStoppedJobThatLostItsLockDoesNotContinue(t *testing.T) {
	t.Parallel()
	set := stores(t)
	mark, file := filepath.Join(t.TempDir(), "continued"), filepath.Join(t.TempDir(), "pid")
	s := startShell(t, set)
	s.send(`"$q" run --ttl 10s key -- sh -c 'trap "touch ` + mark + `" TERM CONT; echo $$ >` + file + `; echo start''ed; read -r line; touch ` + mark + `'` + "\n")
	s.waitFor("started")
	s.send("\x1a")
	s.waitFor("Stopped")
	awaitSuspended(t, file)
	run(t, set, "force", "--yes", "key").expect(0)
	s.waitFor("lock lost")
	s.clear()
	s.send("fg\n")
	s.waitFor("$ ")
	s.send("echo code $?\n")
	s.waitFor("code 76")
	if _, err := os.Stat(mark); err == nil {
		t.Error("the child continued after its lock was lost")
	}
}

func TestCtrlZWithoutAShellDoesNotHang(t *testing.T) {
	t.Parallel()
	s := startInTerminal(t, stores(t), binary, "run", "key", "--", "sh", "-c", "echo started; read -r line; exit 4")
	s.waitFor("started")
	s.send("\x1a")
	time.Sleep(300 * time.Millisecond) // the kernel does not suspend an orphaned process group
	s.send("\n")
	if code := s.code(); code != 4 {
		t.Errorf("code %d, want 4\n%s", code, s.out)
	}
}

func TestBackgroundJobDoesNotTakeOverTerminal(t *testing.T) {
	t.Parallel()
	set := stores(t)
	s := startShell(t, set)
	s.send(`"$q" run key -- sh -c 'echo start''ed; exec sleep 1000' &` + "\n")
	s.waitFor("started")
	s.clear()
	s.send("echo the shell still re''ads\n")
	s.waitFor("the shell still reads")
	s.send("kill %1; wait %1; echo code $?\n")
	s.waitFor("code 143")
}

func TestBackgroundJobStopsOnTerminalRead(t *testing.T) {
	t.Parallel()
	s := startShell(t, stores(t))
	s.send("set -b\n") // report changes of job status immediately
	s.send(`"$q" run key -- sh -c 'read -r line; echo "got $line"' &` + "\n")
	s.waitFor("Stopped")
	s.send("fg\n")
	time.Sleep(50 * time.Millisecond)
	s.send("input\n")
	s.waitFor("got input")
}

// A pager that reads the keyboard must not cause itself or quorum to be suspended.
func TestRunWorksWithPager(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "less")
	for name, line := range map[string]string{
		"after quorum":   `"$q" run --ttl 10s key -- seq 99999 | less`,
		"in the command": `"$q" run --ttl 10s key -- sh -c 'seq 99999 | less'`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			set := stores(t)
			s := startShell(t, set)
			s.clear()
			s.send(line + "\n")
			s.waitFor("\n9")
			runUndisturbed(t, set, "run", "--wait", "11s", "key", "--", "true").expect(exit.Held)
			s.send("q")
			s.waitFor("$ ")
			awaitFree(t, set, "key")
		})
	}
}

func TestCtrlCAbortsCallingScript(t *testing.T) {
	t.Parallel()
	s := startShell(t, stores(t))
	s.send(`bash -c 'for i in 1 2; do "$q" run key -- ` + interruptible(t) + `; done; echo contin''ued'` + "\n")
	s.waitFor("started")
	s.clear()
	s.send("\x03")
	s.waitFor("$ ")
	s.send("echo code $?\n")
	s.waitFor("code 130")
	if text := s.out.String(); strings.Contains(text, "started") || strings.Contains(text, "continued") {
		t.Errorf("the script continued after Ctrl-C:\n%s", text)
	}
}

// setsid(1) returns immediately if it is a process group leader.
func TestRunWaitsForChildInSeparateSession(t *testing.T) {
	r := run(t, stores(t), "run", "key", "--", "setsid", "sh", "-c", "sleep 0.3; echo done; exit 5").expect(5)
	if r.stdout.String() != "done\n" {
		t.Errorf("stdout = %q, want \"done\\n\"", r.stdout)
	}
}

// Ctrl-S blocks messages, but must not delay the termination of a child that lost its lock.
func TestBlockedTerminalDoesNotDelayKillAfterLockLoss(t *testing.T) {
	t.Parallel()
	set := stores(t)
	file := filepath.Join(t.TempDir(), "pids")
	s := startInTerminal(t, set, binary, "run", "--ttl", shortTTL.String(), "key", "--", "sh", "-c", "echo started; echo $$ >"+file+"; exec sleep 1000")
	s.waitFor("started")
	pid := pids(t, file, 1)[0]
	s.send("\x13")
	time.Sleep(100 * time.Millisecond)
	run(t, set, "force", "--yes", "key").expect(0)
	eventually(t, time.Minute, "the child to exit", func() bool { return !alive(pid) })
}

func TestBlockedStderrDoesNotDelayTheChild(t *testing.T) {
	t.Parallel()
	set := stores(t)
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	defer writer.Close()
	if err := writer.SetWriteDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	for err == nil { // until the pipe is full
		_, err = writer.Write(make([]byte, 4096))
	}
	holder := hold(t, set, "key")
	mark := filepath.Join(t.TempDir(), "started")
	waiter := testserver.Command(t, binary, "run", "key", "--", "touch", mark)
	waiter.Env = append(os.Environ(), storeset.Variable+"="+set)
	waiter.Stderr = writer
	if err := waiter.Start(); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2500 * time.Millisecond) // it reports the holder after 2 s
	holder.signal(syscall.SIGTERM)
	if err := waiter.Wait(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(mark); err != nil {
		t.Errorf("the command was not started: %v", err)
	}
}
