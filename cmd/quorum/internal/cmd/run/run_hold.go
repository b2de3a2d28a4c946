//go:build unix

package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/job"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/engine/ticks"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
)

// newHold returns the hidden subcommand that holds the lock while quorum run runs the child
// process. quorum run starts it with the same arguments.
func newHold() *cobra.Command {
	r := &runFlags{}
	cmd := &cobra.Command{
		Use:    "hold",
		Hidden: true,
		Args:   checkRunArguments,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := r.check(cmd); err != nil {
				return err
			}
			os.Args[0] = args[1] // the lease's label is derived from the program name
			return r.hold(cmd.Context(), args[0], cmd.ErrOrStderr())
		},
	}
	r.register(cmd)
	return cmd
}

// hold acquires the lock, lets the parent run the child process, and releases the lock. If an
// unresponsive store delays the release, it continues in the background.
func (r *runFlags) hold(ctx context.Context, key string, stderr io.Writer) error {
	holder, err := job.ConnectToParent()
	if err != nil {
		return exit.Usagef("%v", err)
	}
	signals := session.CatchSignals()
	environ := r.environWithConfig() // the working directory may be removed during the wait
	s, watcher, err := r.open(ctx, stderr)
	if err != nil {
		return err
	}
	result := r.holdWhileRunning(ctx, s, watcher, key, environ, holder, signals)
	s.CloseLimit += r.minHold // Close keeps the lock until then
	closed := make(chan struct{})
	go func() { // ends shortly after s.CloseLimit at the latest
		defer close(closed)
		watcher.Stop()
		s.Shutdown(ctx)
	}()
	select {
	case <-closed:
		return result
	case <-time.After(session.CloseWait):
	}
	session.PrintError(stderr, result)
	if w, ok := stderr.(*layout.BackgroundWriter); ok {
		w.Flush()
	}
	holder.Finish(exit.Code(result))
	<-closed
	return nil
}

// open opens the stores and follows their configuration files. The caller must stop the watcher and
// then close the session. The file of --log stays open until the process exits.
func (r *runFlags) open(ctx context.Context, stderr io.Writer) (*session.Session, *session.FileWatcher, error) {
	options := r.lockerOptions()
	if r.log != "" {
		file, err := os.OpenFile(r.log, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
		if err != nil {
			return nil, nil, exit.Usagef("--log: %v", err)
		}
		log := slog.New(slog.NewJSONHandler(&eventLog{file: file, stderr: stderr}, &slog.HandlerOptions{Level: slog.LevelDebug}))
		options = append(options, quorum.Log(log))
	}
	r.stores.TTL = r.ttl
	s, err := session.Open(ctx, &r.stores, stderr, options...)
	if err != nil {
		return nil, nil, err
	}
	s.Sources = r.stores.Sources(r.stores.NewSet)
	if r.live, err = r.newTiming(s); err != nil {
		s.Shutdown(ctx)
		return nil, nil, err
	}
	s.Reporter.Silent = r.expectsConflict() || (r.once != "" && !session.OnTerminal()) // cron would send mail whenever another machine runs the job
	s.Reporter.Slots = r.slots
	s.Reporter.Waits = !r.waitLimited || r.wait > 0
	return s, s.WatchFiles(ctx, &r.stores, r.live), nil
}

// expectsConflict reports whether the flags ask for silence when another process holds the lock.
func (r *runFlags) expectsConflict() bool { return r.quiet || (r.conflictCode == 0 && r.waitLimited) }

// shouldReportMissedTick reports whether a conflict must be reported because the start is late, or nobody
// else runs the tick of --once or has completed it. It may query the stores.
func (r *runFlags) shouldReportMissedTick(ctx context.Context, s *session.Session, key string) bool {
	return r.once != "" && !r.expectsConflict() && (r.late != nil || !handledElsewhere(ctx, s, key, r.once))
}

func (r *runFlags) holdWhileRunning(ctx context.Context, s *session.Session, watcher *session.FileWatcher, key string, environ []string, holder *job.Holder, signals <-chan os.Signal) error {
	var once *onceLock // set even if a signal discards the lock
	held, err := s.AwaitLock(ctx, signals, func(ctx context.Context) (session.Lock, error) {
		held, err := r.acquireFollowing(ctx, s, watcher, key)
		once, _ = held.(*onceLock)
		return held, err
	})
	started := false
	defer func() {
		if once != nil && !started { // otherwise closing the Locker would wait for the command
			_ = s.ReleaseLock(ctx, once)
		}
	}()
	switch {
	case errors.Is(err, errTickCompleted) && r.late != nil:
		return &exit.Error{Code: exit.Mismatch, Err: fmt.Errorf("job %q has already completed tick %s, but %w; --again runs the job anyway", key, r.once, r.late)}
	case errors.Is(err, errTickCompleted):
		if session.OnTerminal() && !r.quiet {
			layout.Message(s.Reporter.Stderr, "job %q has already completed tick %s; use --again to rerun it", key, r.once)
		}
		return nil
	case errors.Is(err, quorum.ErrTickTooOld):
		return fmt.Errorf("tick %q predates the recorded history of %q and may have already completed; use --again to run it anyway", r.once, key)
	case errors.Is(err, ticks.ErrOtherZone):
		return &exit.Error{Code: exit.Mismatch, Err: fmt.Errorf("%w; --again runs the job anyway", err)}
	case errors.Is(err, quorum.ErrHeld) && r.shouldReportMissedTick(ctx, s, key):
		return &exit.Error{Code: r.conflictCode, Err: fmt.Errorf("tick %q has not completed: %w", r.once, err)}
	case err != nil:
		return r.withConflictCode(s, err)
	}
	limit := r.holdLimit()
	timing := r.live.current()
	if left := held.Remaining(); left <= timing.Margin {
		return &exit.Error{Code: r.notStartedCode(limit, timing.Margin), Err: limit.explainShortLease(key, left, timing.Margin)}
	}
	inspecting := writeprobe.Skip(ctx)
	running, ended := context.WithCancel(inspecting)
	defer ended()
	switch {
	case r.quiet:
	case session.OnTerminal():
		s.Background.Go(func() { s.ReportDegraded(r.surveyStores(inspecting, s, key)) }) // ends when the store calls return or time out; Shutdown waits for it
	default:
		s.Background.Go(func() { reportLastingDegradation(running, s, r.surveyStores(inspecting, s, key)) }) // likewise, once this function has returned
	}
	reported := false
	supervisor := &job.Supervisor{Lease: held, Margin: timing.Margin, Grace: timing.Grace, Shorten: r.live.shorten}
	supervisor.OnStop = func(cause error) {
		reported = true
		layout.Message(s.Reporter.Stderr, "lock lost: %s; sending SIGTERM to the command, followed by SIGKILL after %s",
			s.Reporter.LossText(key, limit.explainStop(cause, supervisor.Margin)), view.Time(supervisor.Grace))
	}
	supervisor.OnWait = func(awaited []job.Process) {
		layout.Message(s.Reporter.Stderr, "the command has exited; keeping the lock on %q until its remaining processes exit: %s; "+
			"to start a daemon, use setsid and redirect both standard output and error", key, processList(awaited))
	}
	started = true
	result, lost := holder.Run(commandEnvironment(environ, s, held, time.Now()), supervisor, signals)
	if once != nil {
		if result.Interrupted {
			layout.Message(s.Reporter.Stderr, "job %q was interrupted by a signal, so tick %s is not recorded and can run again", key, r.once)
		}
		once.end(result, lost)
	}
	err = s.ReleaseLock(ctx, held)
	if errors.Is(err, quorum.ErrNotRemembered) {
		return &exit.Error{Code: exit.Outage, Err: err}
	}
	switch {
	case errors.Is(lost, job.ErrUnkillable):
		return &exit.Error{Code: exit.Lost, Err: job.ErrUnkillable}
	case lost != nil && reported:
		return exit.Silent(exit.Lost)
	case lost != nil:
		return &exit.Error{Code: exit.Lost, Err: fmt.Errorf("lock lost while the command was running: %s", s.Reporter.LossText(key, lost))}
	}
	if errors.Is(err, quorum.ErrNoQuorum) {
		layout.Message(s.Reporter.Stderr, "cannot release %q, so it may remain locked for up to %v: %s", key, r.ttl, view.RootCause("", err))
	}
	return exit.Silent(result.Code)
}

// acquireFollowing is like acquireChecked, and then updates the sets of the session from the watcher.
func (r *runFlags) acquireFollowing(ctx context.Context, s *session.Session, watcher *session.FileWatcher, key string) (held session.Lock, err error) {
	if len(r.also) > 0 {
		held, err = r.acquireGroup(ctx, s, key)
	} else {
		held, err = r.acquireChecked(ctx, s, key)
	}
	if err != nil {
		watcher.Stop() // the explanation of the error needs the sets to stay as they are
	}
	latest := watcher.Latest.Load() // the files may have changed during the wait
	s.Set, s.NewSet = latest.Set, latest.NewSet
	return held, err
}

// withConflictCode applies --conflict-exit-code and --quiet to the error of an acquisition.
func (r *runFlags) withConflictCode(s *session.Session, err error) error {
	deadlock := (*deadlockError)(nil)
	switch {
	case errors.As(err, &deadlock):
		return &exit.Error{Code: r.conflictCode, Err: deadlock}
	case errors.Is(err, quorum.ErrHeld) && s.Reporter.Silent:
		return exit.Silent(r.conflictCode) // expected contention must not make cron send mail
	case errors.Is(err, quorum.ErrHeld):
		return &exit.Error{Code: r.conflictCode, Err: err}
	}
	return err
}

// processList names the first few processes.
func processList(processes []job.Process) string {
	const shown = 5
	var names []string
	for _, p := range processes[:min(len(processes), shown)] {
		names = append(names, p.String())
	}
	if len(processes) > shown {
		return strings.Join(names, ", ") + " and others"
	}
	return strings.Join(names, ", ")
}

// lockerOptions returns the options for the whole Locker.
func (r *runFlags) lockerOptions() []quorum.Option {
	options := []quorum.Option{quorum.AskOrder(r.order), quorum.MaxHold(r.maxHold)}
	if r.label != "" {
		options = append(options, quorum.Label(r.label))
	}
	if r.failOnOutage {
		options = append(options, quorum.FailOnOutage())
	}
	return options
}

// acquire takes the lock, group, slot or tick that the flags select.
func (r *runFlags) acquire(ctx context.Context, locker *quorum.Locker, key string) (session.Lock, error) {
	var options []quorum.Option
	if r.shared {
		options = append(options, quorum.Shared())
	}
	if r.waitLimited {
		options = append(options, quorum.Wait(r.wait))
	}
	if r.minHold > 0 {
		options = append(options, quorum.MinHold(r.minHold))
	}
	if r.once != "" {
		if r.again {
			options = append(options, quorum.Again())
		}
		options = append(options, quorum.Margin(time.Microsecond)) // the default would add to --margin, which the supervisor applies
		if r.start != nil {
			ctx = ticks.WithStart(ctx, key, *r.start)
		}
		return session.OrNil(r.acquireTickAndKeys(ctx, locker, key, options))
	}
	if len(r.also) > 0 {
		return acquireAll(ctx, locker, key, r.also, options)
	}
	if r.slots == 0 {
		return session.OrNil(locker.Acquire(ctx, key, options...))
	}
	slots, err := locker.Slots(key, r.slots)
	if err != nil {
		return nil, err
	}
	return session.OrNil(slots.Acquire(ctx, options...))
}
