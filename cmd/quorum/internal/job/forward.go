//go:build unix

package job

import (
	"slices"
	"syscall"
	"time"
)

// duplicateWindow is the window in which duplicate signals are dropped. systemd and killall signal
// the relay, the parent and the holder, and the parent receives all three copies.
const duplicateWindow = 100 * time.Millisecond

// forward sends a signal to the holder while it waits for the lock, to the job while it runs, and
// to the holder again afterwards. In the last phase every signal is forwarded, because the first may
// arrive before the holder knows that the job has ended. SIGUSR1 and SIGUSR2 go only to the child.
func (p *Parent) forward(received relayedSignal) {
	sig := received.Signal
	if sig == p.last && time.Since(p.lastAt) < duplicateWindow {
		return
	}
	p.last, p.lastAt = sig, time.Now()
	switch {
	case sig == syscall.SIGUSR1 || sig == syscall.SIGUSR2:
		if p.command != 0 {
			_ = syscall.Kill(p.command, sig)
		}
	case p.working():
		p.interrupt(received)
	case p.holder != 0 && (p.ending == 0 || p.ran):
		p.ending = sig
		_ = syscall.Kill(p.holder, sig)
		p.resumeHolder()
	}
}

// interrupt sends a stop signal to every process that keeps the lock, whatever its process group.
func (p *Parent) interrupt(received relayedSignal) {
	p.interrupted = true
	workers, _ := p.workers()
	var signaled []int
	for _, q := range withoutNestedJobs(workers, received.Signal) {
		if sig, needed := p.signalFor(q, received); needed {
			_ = syscall.Kill(q.pid, sig)
			signaled = append(signaled, q.pid)
		}
	}
	for _, pid := range signaled {
		_ = syscall.Kill(pid, syscall.SIGCONT) // a stopped process handles a signal only when it continues
	}
}

// signalFor returns the signal with which to stop a worker.
func (p *Parent) signalFor(q process, received relayedSignal) (sig syscall.Signal, needed bool) {
	switch {
	case p.command == 0 && q.ignores(received.Signal) && p.aftermath.announced:
		// A script's background jobs ignore SIGINT and SIGQUIT, so a second Ctrl-C could not end the wait.
		return syscall.SIGTERM, true
	case received.Keyboard && q.group == p.relayGroup:
		return 0, false // the terminal has signaled it
	}
	return received.Signal, true
}

// withoutNestedJobs removes the descendants of each nested quorum run, if it forwards sig itself.
func withoutNestedJobs(workers []process, sig syscall.Signal) []process {
	nested := map[int]bool{}
	for _, q := range workers {
		if !nested[q.pid] && !q.ignores(sig) && runsThisProgram(q.pid) {
			for _, descendant := range (tree{root: q.pid}).list() {
				nested[descendant.pid] = true
			}
		}
	}
	return slices.DeleteFunc(workers, func(q process) bool { return nested[q.pid] })
}
