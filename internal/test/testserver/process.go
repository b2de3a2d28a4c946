//go:build unix

package testserver

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Timeouts for server operations. They are long enough for a loaded machine, and only
// expire when a server hangs.
const (
	startLimit = 3 * time.Minute
	stopLimit  = time.Minute
	pollEvery  = 5 * time.Millisecond
)

// Host returns the loopback address on which test servers listen. It is 127.0.0.1 unless
// QUORUM_TEST_HOST is set, which avoids port conflicts between concurrent test runs.
func Host() string { return host }

// host is read at startup because the CLI tests clear the QUORUM_ variables.
var host = cmp.Or(os.Getenv("QUORUM_TEST_HOST"), "127.0.0.1")

// process manages a server process across restarts. It is not safe for concurrent use.
type process struct {
	t       testing.TB
	name    string           // for messages
	log     string           // file that the server writes to
	command func() *exec.Cmd // a fresh command for every start
	prepare func(*exec.Cmd)  // adjusts the command after dieWithParent; may be nil
	ready   func() error     // returns nil once the server is ready

	running *os.Process   // nil when stopped
	done    chan struct{} // closed when running has ended
}

// start starts the server and waits until it is ready.
func (p *process) start() error {
	if p.running != nil {
		return fmt.Errorf("%s is already running", p.name)
	}
	cmd := p.command()
	dieWithParent(cmd)
	if p.prepare != nil {
		p.prepare(cmd)
	}
	started, done := make(chan error), make(chan struct{})
	go func() { // ends with the server's process
		// The kernel sends the parent-death signal when the *thread* that
		// started the child ends, so this goroutine keeps one for as long as
		// the child lives.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // an error is expected, because most servers are killed
		}
		close(done)
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("start %s: %w", p.name, err)
	}
	p.running, p.done = cmd.Process, done
	return p.await()
}

// startOnFreePort calls pickPorts and starts the server, retrying if a port is already in
// use. The test fails if the server does not start.
func (p *process) startOnFreePort(pickPorts func()) {
	p.t.Helper()
	var err error
	for range 5 {
		pickPorts()
		if err = p.start(); err == nil {
			return
		}
		if !strings.Contains(strings.ToLower(p.tail()), "address already in use") {
			break
		}
	}
	p.t.Fatal(err)
}

// logOutput appends the command's output to the server's log.
func (p *process) logOutput(cmd *exec.Cmd) *exec.Cmd {
	if log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err == nil {
		cmd.Stdout, cmd.Stderr = log, log
		p.t.Cleanup(func() { _ = log.Close() })
	}
	return cmd
}

// await polls until the server is ready, exits or times out. The pauses grow, because a probe can
// cost a TLS handshake and would compete with a server that starts slowly.
func (p *process) await() error {
	deadline := time.Now().Add(startLimit)
	for pause := pollEvery; ; pause = min(pause*5/4, 20*pollEvery) {
		err := p.ready()
		if err == nil {
			return nil
		}
		select {
		case <-p.done:
			p.running = nil
			return fmt.Errorf("%s exited during startup; its log ends with:\n%s", p.name, p.tail())
		case <-time.After(pause):
		}
		if time.Now().After(deadline) {
			p.end(syscall.SIGKILL)
			return fmt.Errorf("%s was not ready within %v (the machine may be too slow): %w; its log ends with:\n%s", p.name, startLimit, err, p.tail())
		}
	}
}

// alive reports whether the process was started and has not ended, by itself or otherwise. If it is
// the first to notice an exit, it adds the server's log to the test's.
func (p *process) alive() bool {
	select {
	case <-p.done:
		if p.running != nil {
			p.t.Logf("%s has exited; its log ends with:\n%s", p.name, p.tail())
		}
		p.running = nil
	default:
	}
	return p.running != nil
}

// end sends a signal and waits until the process has ended. If it does not end in time, it is
// killed. A process that is not running is left alone.
func (p *process) end(sig syscall.Signal) {
	p.t.Helper()
	if !p.alive() {
		return
	}
	_ = p.running.Signal(sig) // fails only if it has ended already
	limit := stopLimit
	if sig == syscall.SIGKILL {
		limit = startLimit // the process may be blocked on disk writes
	}
	select {
	case <-p.done:
	case <-time.After(limit):
		_ = p.running.Kill()
		<-p.done
		p.t.Errorf("%s did not exit within %v of %v and was killed", p.name, limit, sig)
	}
	p.running = nil
}

// signal sends a signal to a running server.
func (p *process) signal(sig syscall.Signal) {
	p.t.Helper()
	if p.running == nil {
		p.t.Fatalf("%s is not running, so it cannot receive %v", p.name, sig)
	}
	if err := p.running.Signal(sig); err != nil {
		p.t.Fatalf("send %v to %s: %v", sig, p.name, err)
	}
}

// Stop kills the server as kill -9 does: nothing is saved, and clients see
// their connections closed.
func (p *process) Stop() {
	p.t.Helper()
	p.end(syscall.SIGKILL)
}

// Restart kills the server if it is running, and starts it with the same address and data.
func (p *process) Restart() {
	p.t.Helper()
	p.Stop()
	err := p.start()
	if err != nil {
		p.t.Logf("retrying the start: %v", err) // Consul can hang on startup after it was killed
		err = p.start()
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

// Stall suspends the process, which simulates a long pause of its machine: connections stay open,
// but requests get no response.
func (p *process) Stall() {
	p.t.Helper()
	p.signal(syscall.SIGSTOP)
	p.stopped()
}

// Resume ends a Stall. The server then handles the requests that arrived in the meantime.
func (p *process) Resume() {
	p.t.Helper()
	p.signal(syscall.SIGCONT)
}

// stopped waits until SIGSTOP has taken effect on every thread, since a running thread could still
// respond. It has no effect outside Linux.
func (p *process) stopped() {
	p.t.Helper()
	for end := time.Now().Add(stopLimit); ; <-time.After(pollEvery) {
		stats, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.running.Pid))
		alive := false
		for _, stat := range stats {
			text, err := os.ReadFile(stat)
			_, state, _ := strings.Cut(string(text), ") ")
			alive = alive || (err == nil && !strings.HasPrefix(state, "T"))
		}
		if !alive {
			return
		}
		if time.Now().After(end) {
			p.t.Fatalf("%s did not stop within %v", p.name, stopLimit)
		}
	}
}

// tail returns the end of the server's log.
func (p *process) tail() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-20):], "\n")
}

// Program is a process that a test stops, kills and starts again. It lives until the test
// ends, and is used by one goroutine at a time.
type Program struct{ process }

// NewProgram starts a command; command returns a fresh one for every start.
func NewProgram(t testing.TB, name string, command func() *exec.Cmd) *Program {
	t.Helper()
	p := &Program{process{
		t: t, name: name, log: filepath.Join(t.TempDir(), "log"), command: command, ready: func() error { return nil },
	}}
	t.Cleanup(p.Stop)
	p.Restart()
	return p
}

// Terminate stops the process with SIGTERM.
func (p *Program) Terminate() {
	p.t.Helper()
	p.end(syscall.SIGTERM)
}

// serverDir creates a temporary directory that the server user owns. That user cannot enter the
// parent directories of t.TempDir.
func serverDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "quorum-server-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if id := serverUser(); id != nil {
		if err := errors.Join(os.Chown(dir, int(id.Uid), int(id.Gid)), os.Chmod(dir, 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// asServerUser makes a command run without privileges, because PostgreSQL and PgBouncer do not run
// as root.
func asServerUser(cmd *exec.Cmd) {
	if id := serverUser(); id != nil {
		cmd.SysProcAttr.Credential = id
	}
}

// serverUser returns the credentials with which servers run, or nil if this process is not root.
func serverUser() *syscall.Credential {
	if os.Getuid() != 0 {
		return nil
	}
	id := &syscall.Credential{Uid: 65534, Gid: 65534} // nobody
	if u, err := user.Lookup("postgres"); err == nil {
		uid, _ := strconv.Atoi(u.Uid)
		gid, _ := strconv.Atoi(u.Gid)
		id = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	return id
}
