//go:build unix

package job

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"
)

const (
	// KillTime is the time allowed from the first SIGKILL until the last process has exited.
	// Margin must cover both KillTime and Grace.
	KillTime = 100 * time.Millisecond
	// checkInterval bounds the delay in detecting a clock jump. Timers stop while the machine is
	// suspended, but the lease keeps expiring.
	checkInterval = time.Second
	// pollInterval is the polling interval for processes that were sent SIGTERM.
	pollInterval = 50 * time.Millisecond
	// killInterval is the time between two rounds of SIGKILL, which also reach
	// processes that were forked meanwhile.
	killInterval = 10 * time.Millisecond
	// killLimit bounds the wait for processes that cannot be killed, because they
	// hang in the kernel or belong to another user.
	killLimit = 5 * time.Second
	// minKillRounds is the number of rounds of SIGKILL before killLimit applies. This process
	// may itself be suspended for longer than that limit.
	minKillRounds = 100
)

// ErrUnkillable reports that the child or one of its descendants is still running.
var ErrUnkillable = errors.New("some of the command's processes could not be killed and are still running without the lock")

// Lease is the part of a lock that a Supervisor uses.
type Lease interface {
	Context() context.Context
	Err() error
	Remaining() time.Duration
}

// processes are the child and its descendants.
type processes interface {
	survivors
	killStopped() // kills the processes that are suspended, such as by Ctrl-Z
}

// survivors are processes that must be terminated.
type survivors interface {
	signal(sig syscall.Signal)
	running() bool
}

// Supervisor ensures that a job runs only while its lease is valid.
type Supervisor struct {
	Lease  Lease
	Margin time.Duration // remaining validity at which the job is sent SIGTERM
	Grace  time.Duration // from SIGTERM to SIGKILL
	// Shorten delivers a lower Margin and Grace before the lease's TTL is lowered. It may be nil.
	Shorten <-chan Timing

	OnStop func(cause error)       // reports that the job is being stopped; must not block
	OnWait func(awaited []Process) // reports which processes keep the lock after the child's exit; must not block

	mu sync.Mutex // held by run to change Margin and Grace, and by other goroutines to read them
}

// Timing is the Margin and Grace of a [Supervisor].
type Timing struct{ Margin, Grace time.Duration }

// Timing returns the current Margin and Grace.
func (s *Supervisor) Timing() Timing {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Timing{s.Margin, s.Grace}
}

func (s *Supervisor) validity() validity {
	remaining := s.Lease.Remaining() // first, so that a shortened lease comes with its own timing
	return validity{remaining, s.Timing()}
}

// run waits for the parent to report the end of the job. If the lock is lost first, it terminates
// the child and its descendants and returns an error.
func (s *Supervisor) run(reports <-chan toHolder, command processes) (result Result, lost error) {
	check := time.NewTimer(0)
	defer check.Stop()
	for {
		select {
		case m := <-reports:
			if m.Result != nil {
				return *m.Result, s.Lease.Err()
			}
			s.OnWait(m.Awaited)
		case <-s.Lease.Context().Done():
			return Result{}, s.stop(command, context.Cause(s.Lease.Context()), reports)
		case t := <-s.Shorten:
			s.mu.Lock()
			s.Margin, s.Grace = t.Margin, t.Grace
			s.mu.Unlock()
		case <-check.C:
			left := s.Lease.Remaining()
			if left <= s.Margin {
				return Result{}, s.stop(command, s.lossCause(), reports)
			}
			check.Reset(min(left-s.Margin, checkInterval))
		}
	}
}

// ErrNotRenewed reports that only the margin is left of a lease.
var ErrNotRenewed = errors.New("the lease could not be renewed in time")

// lossCause returns the error for a lease that is lost or about to expire.
func (s *Supervisor) lossCause() error {
	if err := s.Lease.Err(); err != nil {
		return err
	}
	return ErrNotRenewed
}

// stop terminates the job. This is final even if a renewal succeeds later, because the job is
// already shutting down. A suspended job is resumed to handle SIGTERM only while the lease is
// valid; after that it must never run again.
func (s *Supervisor) stop(command processes, cause error, reports <-chan toHolder) error {
	if s.Lease.Remaining() > 0 {
		command.signal(syscall.SIGTERM)
		command.signal(syscall.SIGCONT)
	} else {
		command.killStopped()
		command.signal(syscall.SIGTERM)
	}
	s.OnStop(cause)
	if awaitExit(command, s.Grace) != nil {
		return errors.Join(cause, s.outlast(command, reports))
	}
	return cause
}

// outlast keeps a lease that has recovered for as long as processes that cannot be killed need it.
// It returns [ErrUnkillable] if the lease ends first.
func (s *Supervisor) outlast(command survivors, reports <-chan toHolder) error {
	for command.running() {
		if s.Lease.Remaining() == 0 {
			return ErrUnkillable
		}
		select {
		case m := <-reports:
			if m.Result != nil {
				return nil // only daemons are left
			}
		case <-time.After(checkInterval):
		}
	}
	return nil
}

// awaitExit waits for signaled processes to exit, and kills those that remain after grace.
func awaitExit(command survivors, grace time.Duration) error {
	for end := time.Now().Add(grace); time.Now().Before(end); <-time.After(min(pollInterval, time.Until(end))) {
		if !command.running() {
			return nil
		}
	}
	giveUp := time.Now().Add(killLimit)
	for round := 0; command.running(); round++ {
		if round >= minKillRounds && !time.Now().Before(giveUp) {
			return ErrUnkillable
		}
		command.signal(syscall.SIGKILL)
		<-time.After(killInterval)
	}
	return nil
}
