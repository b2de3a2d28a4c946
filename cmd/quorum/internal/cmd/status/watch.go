package status

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// watchFlags are the flags of top and ui.
type watchFlags struct {
	stores   session.Flags
	interval time.Duration
	maxLocks int
}

const (
	defaultInterval = 2 * time.Second
	minInterval     = 200 * time.Millisecond // faster polling would load the stores for no benefit
)

func (f *watchFlags) register(cmd *cobra.Command, interval string) {
	f.stores.Register(cmd)
	f.stores.RegisterNext(cmd)
	cmd.Flags().DurationVar(&f.interval, "interval", defaultInterval, interval)
	cmd.Flags().IntVar(&f.maxLocks, "max", 1000, "maximum number of locks to show; 0 shows all")
	cmd.Args = func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) > 0:
			return exit.Usagef("quorum %s takes no arguments; to inspect a single lock, use quorum status KEY", cmd.Name())
		case f.interval < minInterval:
			return exit.Usagef("--interval %v: must be at least %v", f.interval, minInterval)
		case f.maxLocks < 0:
			return exit.Usagef("--max %d: must not be negative; 0 shows all locks", f.maxLocks)
		}
		return nil
	}
}

// watch opens the stores for monitoring. The caller must close the monitor.
func (f *watchFlags) watch(ctx context.Context, stderr io.Writer) (*monitor, error) {
	w := &view.Watcher{Interval: f.interval, MaxLocks: f.maxLocks}
	f.stores.Wrap = w.Wrap
	s, err := session.Open(ctx, &f.stores, stderr)
	if err != nil {
		return nil, err
	}
	m := &monitor{w, s, s.WatchFiles(ctx, &f.stores, nil)}
	w.Locker, w.Explain, w.Progress = s.Locker, s.AddHosts, m.progress
	return m, nil
}

// monitor is a set of stores being monitored.
type monitor struct {
	*view.Watcher
	session *session.Session
	files   *session.FileWatcher
}

// progress reads the membership change that is configured now, if any.
func (w *monitor) progress(ctx context.Context) (report *quorum.ChangeReport) {
	if sets := w.files.Latest.Load(); sets.NewSet != nil {
		report, _ = quorum.Change(ctx, sets.Set.Locker, sets.NewSet.Locker, quorum.ChangeNone) // the report shows any failure
	}
	return report
}

// close first calls stop, which cancels ctx, so that a poll of a hung store does not delay the exit.
func (w *monitor) close(ctx context.Context, stop func()) {
	stop()
	w.files.Stop()
	w.session.Shutdown(ctx)
}
