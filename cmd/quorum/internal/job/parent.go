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
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorumlock/quorum/clock"
)

// Parent starts the holder, and then the child once the holder has the lock.
type Parent struct {
	plan       Plan
	relay      <-chan relayedSignal // closed if the relay dies
	relayPID   int
	relayGroup int  // the relay's process group
	abandoned  bool // the relay has died

	holder     int // the process ID, or 0 while it is not running
	holderCode int // its exit code
	toHolder   *gob.Encoder
	finished   *finished // set once the holder has only the release left to do
	watchdog   watchdog
	grace      time.Duration // from SIGTERM to SIGKILL if the holder dies

	command       int      // the child's process ID, or 0 while it is not running
	ran           bool     // the child was started
	session       int      // in which the child was started
	group         *group   // chosen by the holder
	subgroups     sync.Map // see tree
	startError    error
	inheritsNohup bool       // the child ignores SIGHUP, so its descendants do without being daemons
	aftermath     *aftermath // nil before the child's exit and after the end of the job

	ending      syscall.Signal // the signal that ended the wait for the lock
	interrupted bool           // the job has received a stop signal
	last        syscall.Signal // the most recently forwarded signal
	lastAt      time.Time
}

// StartError reports why the child could not be started.
type StartError struct{ error }

func (e *StartError) Unwrap() error { return e.error }

// These errors report that the parent has stopped the job in place of the holder.
var (
	ErrHolderDied    = errors.New("the process holding the lock died, so the command was stopped")
	ErrHolderStalled = errors.New("the command was still running at the end of the lease and was killed; the process holding the lock may have been suspended")
)

// Run returns the exit code. It returns an error if the holder died or stalled, or a [*StartError] if
// the child could not be started. The holder prints all other errors. signals are those that this
// process receives directly.
func (p *Parent) Run(signals <-chan os.Signal) (int, error) {
	runtime.LockOSThread() // the thread must outlive the child; see childAttributes
	if adoptsOrphans {
		adoptOrphans()
	}
	p.relayGroup = syscall.Getpgrp()
	p.inheritsNohup = signal.Ignored(syscall.SIGHUP)
	p.watchdog.clock = clock.System()
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	messages, err := p.startHolder()
	if err != nil {
		return 0, fmt.Errorf("start the process that holds the lock: %w", err)
	}
	for p.holder != 0 || messages != nil {
		select {
		case sig := <-signals:
			p.forward(newRelayedSignal(sig))
		case sig, open := <-p.relay:
			switch {
			case !open:
				p.abandon()
			case sig.Signal == ping:
				p.aftermath.relayResponded()
			default:
				p.forward(sig)
			}
		case m, open := <-messages:
			if open {
				p.obey(m)
			} else {
				messages = nil
			}
		case <-exits:
			p.reap()
		case <-p.aftermath.nextCheck():
			p.aftermath.schedule()
			p.checkRelease()
		case <-p.watchdog.next:
			if p.working() && p.watchdog.check() {
				return 0, p.killStalledJob()
			}
		}
		if p.abandoned && !p.working() {
			return 1, nil // the holder exits with this process
		}
		if p.finished != nil && !p.awaitsHolder() {
			break
		}
	}
	if p.finished != nil {
		return p.finished.Code, p.startError
	}
	if descendants := p.job(); p.working() && descendants.running() {
		descendants.signal(syscall.SIGTERM)
		descendants.signal(syscall.SIGCONT)
		return 0, errors.Join(ErrHolderDied, awaitExit(descendants, p.grace))
	}
	return p.holderCode, p.startError
}

// working reports whether the child has started and the job still needs the lock.
func (p *Parent) working() bool { return p.command != 0 || p.aftermath != nil }

// awaitsHolder reports whether this process stays until the holder has released the lock. A stop
// signal is a request to exit soon, so the lock may then have to expire.
func (p *Parent) awaitsHolder() bool { return p.plan.AwaitsHolder && p.ending == 0 && !p.interrupted }

// obey handles a message of the holder.
func (p *Parent) obey(m toParent) {
	switch {
	case m.Start != nil:
		p.noteValidity(m.Start.Validity)
		p.startCommand(*m.Start)
	case m.Validity != nil:
		p.noteValidity(*m.Validity)
		p.observeRunningCommand()
	default:
		p.finished = m.Finished
	}
}

func (p *Parent) noteValidity(v validity) {
	p.grace = v.Timing.Grace
	p.watchdog.extend(v)
}

// reap collects the children that have exited, including adopted orphans.
func (p *Parent) reap() {
	p.observeExitingCommand()
	for {
		var status syscall.WaitStatus
		pid, _ := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if pid <= 0 {
			break
		}
		switch pid {
		case p.holder:
			p.holder, p.holderCode = 0, exitCode(status)
		case p.command:
			p.commandExited(status)
		}
	}
	if p.aftermath != nil && p.holder != 0 {
		p.checkRelease()
	}
}

func (p *Parent) commandExited(status syscall.WaitStatus) {
	p.command = 0
	p.tellHolder(toHolder{Reaped: true})
	if status.Signaled() && status.Signal() == syscall.SIGKILL {
		// The signal may have been sent to the relay's process group, and the relay may not have died yet.
		p.killJob()
	}
	p.aftermath = &aftermath{code: exitCode(status), next: time.After(pollInterval)}
}

// abandon handles the death of the relay.
func (p *Parent) abandon() {
	p.relay, p.abandoned = nil, true
	p.killJob()
}

// killJob kills all processes of the job that it can. The others keep the lock until they exit.
func (p *Parent) killJob() {
	_ = awaitExit(p.job(), 0)
}

// killStalledJob ends a job whose holder has not stopped it in time. The holder is killed too, because
// it would keep the caller's standard error open for as long as it is suspended.
func (p *Parent) killStalledJob() error {
	err := errors.Join(ErrHolderStalled, awaitExit(p.job(), 0))
	if p.holder != 0 {
		_ = syscall.Kill(p.holder, syscall.SIGKILL)
	}
	return err
}

// job returns the child and its descendants.
func (p *Parent) job() tree {
	command := new(atomic.Int64)
	command.Store(int64(p.command))
	return tree{root: os.Getpid(), except: p.holder, command: command, group: p.group, subgroups: &p.subgroups}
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
func (p *Parent) startCommand(m start) {
	if p.ending != 0 { // a signal arrived together with the lock
		p.finishJob(Result{Code: 128 + int(p.ending)})
		return
	}
	if time.Now().After(m.Before) {
		p.startError = errors.New("the command was not started because quorum was suspended for so long that the lock may have expired")
		p.finishJob(Result{Code: 1})
		return
	}
	p.group = m.Group
	if p.group != nil && p.group.Private {
		_, _ = syscall.Setsid() // it cannot fail, because the relay has not made this process a group leader
	}
	p.session, _ = unix.Getsid(0) // it cannot fail for the calling process
	attributes := &syscall.ProcAttr{Env: m.Environment, Files: []uintptr{0, 1, 2}, Sys: childAttributes()}
	pid, err := syscall.ForkExec(p.plan.Path, p.plan.Argv, attributes)
	if errors.Is(err, syscall.ENOEXEC) { // a script without #!, which shells run themselves
		pid, err = syscall.ForkExec("/bin/sh", append([]string{"sh", p.plan.Path}, p.plan.Argv[1:]...), attributes)
	}
	if err != nil {
		p.startError = &StartError{fmt.Errorf("%s: %w", p.plan.Path, err)}
		p.finishJob(Result{Code: 1})
		return
	}
	p.command, p.ran = pid, true
	// A process that is suspended as it leaves the group would miss the shell's SIGCONT.
	signal.Ignore(syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	_, _ = syscall.Setsid()        // it fails only if this process leads a private group already
	command, _ := readProcess(pid) // it exists until it is reaped
	p.tellHolder(toHolder{Command: &Process{pid, command.name, command.started}})
}

// tellHolder sends a message to the holder. A dead holder is detected elsewhere.
func (p *Parent) tellHolder(m toHolder) { _ = p.toHolder.Encode(m) }

// resumeHolder continues a suspended holder, which this process would otherwise wait for indefinitely.
func (p *Parent) resumeHolder() {
	if p.holder != 0 {
		_ = syscall.Kill(p.holder, syscall.SIGCONT)
	}
}

// exitCode converts a wait status to the exit code that a shell would report.
func exitCode(status syscall.WaitStatus) int {
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}
