//go:build unix

package job

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// Parent starts the holder, and then the child once the holder has the lock.
type Parent struct {
	plan  Plan
	relay <-chan relayedSignal // closed if the relay dies
	group *group               // chosen by the holder

	holder, command int // process IDs, or 0 while not running
	toHolder        *gob.Encoder
	ending          syscall.Signal       // the signal that ended the wait for the lock
	ran             bool                 // the child was started
	attributes      *syscall.SysProcAttr // of the child
	startError      error
	last            syscall.Signal // the most recently forwarded signal
	lastAt          time.Time
}

// duplicateWindow is the window in which duplicate signals are dropped. systemd and killall signal
// the relay, the parent and the holder, and the parent receives all three copies.
const duplicateWindow = 100 * time.Millisecond

// StartError reports why the child could not be started.
type StartError struct{ error }

func (e *StartError) Unwrap() error { return e.error }

// ErrHolderDied reports that the process holding the lock has died.
var ErrHolderDied = errors.New("the process holding the lock died, so the command was stopped")

// exit is the exit status of a reaped process.
type exit struct {
	pid    int
	status syscall.WaitStatus
}

// Run returns the exit code. It returns an error if the holder died, or a [*StartError] if the
// child could not be started. The holder prints all other errors. signals are those that this
// process receives directly.
func (p *Parent) Run(signals <-chan os.Signal) (int, error) {
	runtime.LockOSThread() // the thread must outlive the child; see adoptOrphans
	if adoptsOrphans {
		p.attributes = adoptOrphans()
	}
	messages, err := p.startHolder()
	if err != nil {
		return 0, fmt.Errorf("start the process that holds the lock: %w", err)
	}
	exits := make(chan exit)
	go reapChildren(exits) // ends with the process
	code := 0
	for p.holder != 0 || messages != nil {
		select {
		case sig := <-signals:
			p.forward(newRelayedSignal(sig))
		case sig, open := <-p.relay:
			if !open { // the holder renews the lock until this process exits
				return 1, awaitExit(p.job(), 0)
			}
			p.forward(sig)
		case m, open := <-messages:
			if m.Timing != nil {
				p.plan.Grace = m.Timing.Grace
			}
			switch {
			case !open:
				messages = nil
			case m.Finished:
				return m.Code, p.startError
			case !m.Before.IsZero():
				p.startCommand(m)
			}
		case e := <-exits:
			switch e.pid {
			case p.holder:
				p.holder, code = 0, exitCode(e.status)
			case p.command:
				p.command = 0
				if e.status.Signaled() && e.status.Signal() == syscall.SIGKILL {
					// The signal may have been sent to the relay's process group, and the relay may not have died yet.
					_ = awaitExit(p.job(), 0) // it fails only for processes that this user cannot kill
				}
				p.reportExit(exitCode(e.status))
			}
		}
	}
	if descendants := p.job(); p.command != 0 && descendants.running() {
		descendants.signal(syscall.SIGTERM)
		descendants.signal(syscall.SIGCONT)
		return 0, errors.Join(ErrHolderDied, awaitExit(descendants, p.plan.Grace))
	}
	return code, p.startError
}

// job returns the child and its descendants.
func (p *Parent) job() tree {
	return tree{root: os.Getpid(), except: p.holder, group: p.group, subgroups: new(sync.Map)}
}

// startHolder starts this program as the holder, and returns its messages.
func (p *Parent) startHolder() (<-chan toParent, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer null.Close()
	fromParent, toHolder, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer fromParent.Close()
	fromHolder, toParentPipe, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer toParentPipe.Close()
	p.holder, err = syscall.ForkExec(program, append([]string{os.Args[0]}, p.plan.Holder...), &syscall.ProcAttr{
		Env:   os.Environ(),
		Files: []uintptr{null.Fd(), null.Fd(), 2, fromParent.Fd(), toParentPipe.Fd()},
	})
	if err != nil {
		return nil, err
	}
	p.toHolder = gob.NewEncoder(toHolder)
	return receive[toParent](gob.NewDecoder(fromHolder)), nil
}

// startCommand starts the child with this process's standard streams. The child also inherits any
// other descriptors that the user passed to the relay.
func (p *Parent) startCommand(m toParent) {
	if p.ending != 0 { // a signal arrived together with the lock
		p.reportExit(128 + int(p.ending))
		return
	}
	if time.Now().After(m.Before) {
		p.startError = errors.New("the command was not started because quorum was suspended for so long that the lock may have expired")
		p.reportExit(1)
		return
	}
	if p.group = m.Group; p.group != nil && p.group.Private {
		_, _ = syscall.Setsid() // it cannot fail, because the relay has not made this process a group leader
	}
	attributes := &syscall.ProcAttr{Env: m.Environment, Files: []uintptr{0, 1, 2}, Sys: p.attributes}
	pid, err := syscall.ForkExec(p.plan.Path, p.plan.Argv, attributes)
	if errors.Is(err, syscall.ENOEXEC) { // a script without #!, which shells run themselves
		pid, err = syscall.ForkExec("/bin/sh", append([]string{"sh", p.plan.Path}, p.plan.Argv[1:]...), attributes)
	}
	if err != nil {
		p.startError = &StartError{fmt.Errorf("%s: %w", p.plan.Path, err)}
		p.reportExit(1)
		return
	}
	p.command, p.ran = pid, true
	// A process that is suspended as it leaves the group would miss the shell's SIGCONT.
	signal.Ignore(syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	_, _ = syscall.Setsid() // it fails only if this process leads a private group already
}

// reportExit notifies the holder that the child has exited. A dead holder is detected elsewhere.
func (p *Parent) reportExit(code int) { _ = p.toHolder.Encode(toHolder{code}) }

// forward sends a signal to the holder while it waits for the lock, to the child while it runs,
// and to the holder again afterwards. In the last phase every signal is forwarded, because the
// first may arrive before the holder knows that the child has exited. SIGUSR1 and SIGUSR2 go only
// to the child; other signals go to its process group, as they would from a terminal.
func (p *Parent) forward(received relayedSignal) {
	sig := received.Signal
	if sig == p.last && time.Since(p.lastAt) < duplicateWindow {
		return
	}
	p.last, p.lastAt = sig, time.Now()
	user := sig == syscall.SIGUSR1 || sig == syscall.SIGUSR2
	switch {
	case p.command == 0:
		if p.holder != 0 && (p.ending == 0 || p.ran) && !user {
			p.ending = sig
			_ = syscall.Kill(p.holder, sig)
		}
	case received.Keyboard:
	case user:
		_ = syscall.Kill(p.command, sig)
	default:
		group, err := syscall.Getpgid(p.command)
		if err != nil {
			return // the child has just exited
		}
		descendants := p.job()
		descendants.signalGroup(group, sig)
		descendants.signalGroup(group, syscall.SIGCONT) // a stopped process handles a signal only when it continues
	}
}

// reapChildren reaps all children, including adopted orphans.
func reapChildren(exits chan<- exit) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case err == nil:
			exits <- exit{pid, status}
		case !errors.Is(err, syscall.EINTR): // ECHILD: no children remain
			return
		}
	}
}

// exitCode converts a wait status to the exit code that a shell would report.
func exitCode(status syscall.WaitStatus) int {
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}
