//go:build unix

package job

import (
	"context"
	"errors"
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

// Supervisor ensures that a child process runs only while its lease is valid.
type Supervisor struct {
	Lease  Lease
	Margin time.Duration     // remaining validity at which the child is sent SIGTERM
	Grace  time.Duration     // from SIGTERM to SIGKILL
	OnStop func(cause error) // reports that the child is being stopped; must not block
	// Shorten delivers a lower Margin and Grace before the lease's TTL is lowered. It may be nil.
	Shorten <-chan Timing

	onShorten func(Timing) // may be nil
}

// Timing is the Margin and Grace of a [Supervisor].
type Timing struct{ Margin, Grace time.Duration }

// run waits for the child and returns its exit code. If the lock is lost first, it terminates the
// child and its descendants and returns an error. Processes left behind by a child that exits on
// its own are not affected.
func (s *Supervisor) run(ended <-chan int, command processes) (code int, lost error) {
	check := time.NewTimer(0)
	defer check.Stop()
	for {
		select {
		case code := <-ended:
			return code, s.Lease.Err()
		case <-s.Lease.Context().Done():
			return 0, s.stop(command, context.Cause(s.Lease.Context()))
		case t := <-s.Shorten:
			if s.Margin, s.Grace = t.Margin, t.Grace; s.onShorten != nil {
				s.onShorten(t)
			}
		case <-check.C:
			left := s.Lease.Remaining()
			if left <= s.Margin {
				return 0, s.stop(command, s.lossCause())
			}
			check.Reset(min(left-s.Margin, checkInterval))
		}
	}
}

var errNotRenewed = errors.New("the lease could not be renewed in time")

// lossCause returns the error for a lease that is lost or about to expire.
func (s *Supervisor) lossCause() error {
	if err := s.Lease.Err(); err != nil {
		return err
	}
	return errNotRenewed
}

// stop terminates the child. This is final even if a renewal succeeds later, because the child is
// already shutting down. A suspended child is resumed to handle SIGTERM only while the lease is
// valid; after that it must never run again.
func (s *Supervisor) stop(command processes, cause error) error {
	if s.Lease.Remaining() > 0 {
		command.signal(syscall.SIGTERM)
		command.signal(syscall.SIGCONT)
	} else {
		command.killStopped()
		command.signal(syscall.SIGTERM)
	}
	s.OnStop(cause)
	return errors.Join(cause, awaitExit(command, s.Grace))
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
