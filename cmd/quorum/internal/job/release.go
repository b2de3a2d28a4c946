//go:build unix

package job

import (
	"os"
	"syscall"
	"time"
)

// settleChecks is the number of checks, pollInterval apart, for which the parent watches a job whose
// child has exited before it draws a conclusion. In that time a new daemon detaches, most processes
// that were signaled exit, and a signal for the whole process group reaches the parent, even if the
// job's processes have handled it faster.
const settleChecks = 4

// pingLimit bounds the wait for a relay that is suspended.
const pingLimit = 5 * time.Second

// aftermath is the state of a job whose child has exited, until the lock may be released.
type aftermath struct {
	code      int // the child's exit code
	checks    int
	idle      bool // the latest check found no worker
	announced bool // the holder knows which processes keep the lock
	next      <-chan time.Time
	// awaitRelayUntil is zero unless the relay has yet to return a ping.
	awaitRelayUntil time.Time
}

// awaitLateSignal lets the job settle again after its last process has exited, and not before the relay has
// run. On a busy machine, the relay may take longer than settleChecks to forward the stop signal that ended
// that process.
func (p *Parent) awaitLateSignal() {
	p.aftermath.checks, p.aftermath.next = 0, time.After(pollInterval)
	if os.Getppid() == p.relayPID { // otherwise the relay has died
		p.aftermath.awaitRelayUntil = time.Now().Add(pingLimit)
		_ = syscall.Kill(p.relayPID, ping)
	}
}

// relayResponded lets the job settle. a may be nil, because resizing the terminal causes a ping too.
func (a *aftermath) relayResponded() {
	if a != nil {
		a.awaitRelayUntil = time.Time{}
	}
}

// nextCheck returns a channel that signals when to call checkRelease. a may be nil.
func (a *aftermath) nextCheck() <-chan time.Time {
	if a == nil {
		return nil
	}
	return a.next
}

// schedule plans the next check. The interval grows, because reading the process table is costly,
// and the exit of the last process usually causes a check of its own.
func (a *aftermath) schedule() {
	if time.Now().After(a.awaitRelayUntil) {
		a.checks++
	}
	steps := max(a.checks-settleChecks, 1)
	a.next = time.After(min(time.Duration(steps)*pollInterval, checkInterval))
}

// checkRelease applies the rule for the release: after the child has exited, the lock is kept until
// every living descendant is a daemon.
func (p *Parent) checkRelease() {
	a := p.aftermath
	workers, complete := p.workers()
	wasIdle := a.idle
	a.idle = len(workers) == 0
	recordsSuccess := p.plan.RecordsSuccess && a.code == 0 && !p.interrupted && !p.abandoned
	settled := a.checks >= settleChecks
	switch {
	case a.idle && recordsSuccess && !wasIdle:
		p.awaitLateSignal()
	case a.idle && complete && (settled || !recordsSuccess):
		p.finishJob(Result{Code: a.code, Interrupted: p.interrupted})
	case settled && !a.announced && len(workers) > 0:
		a.announced = true
		p.tellHolder(toHolder{Awaited: describe(workers)})
	}
}

// finishJob lets the holder release the lock. If the relay was killed, the lock expires instead.
func (p *Parent) finishJob(result Result) {
	p.aftermath = nil
	if !p.abandoned {
		p.tellHolder(toHolder{Result: &result})
		p.resumeHolder()
	}
}
