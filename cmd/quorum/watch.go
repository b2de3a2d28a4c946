package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/settings/livesets"
	"github.com/quorumlock/quorum/internal/storekit/calllimit"
)

// watchFlags are the flags of top and ui.
type watchFlags struct {
	stores   storeFlags
	interval time.Duration
	maxLocks int
}

const (
	defaultInterval = 2 * time.Second
	minInterval     = 200 * time.Millisecond // faster polling would load the stores for no benefit
)

func (f *watchFlags) register(cmd *cobra.Command, interval string) {
	f.stores.Register(cmd)
	f.stores.registerNext(cmd)
	cmd.Flags().DurationVar(&f.interval, "interval", defaultInterval, interval)
	cmd.Flags().IntVar(&f.maxLocks, "max", 1000, "maximum number of locks to show; 0 shows all")
	cmd.Args = func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) > 0:
			return exit.Usagef("quorum %s takes no arguments; to inspect a single lock, use quorum status KEY", cmd.Name())
		case f.interval < minInterval:
			return exit.Usagef("--interval %v: must be at least %v", f.interval, minInterval)
		}
		return nil
	}
}

// watch opens the stores for monitoring.
func (f *watchFlags) watch(ctx context.Context, stderr io.Writer) (*monitor, error) {
	s, readers, err := f.open(ctx, stderr)
	if err != nil {
		return nil, err
	}
	w := &monitor{Watcher: &view.Watcher{Locker: s.Locker, Readers: readers, Interval: f.interval, MaxLocks: f.maxLocks}}
	w.session.Store(s)
	w.Explain = func(status *quorum.Status) { w.session.Load().explainTimeouts(status) }
	w.WasUsed = func(ctx context.Context) bool { return w.session.Load().wasUsed(ctx) }
	if f.stores.Rereadable() && f.stores.next.Rereadable() {
		w.Reload = func(ctx context.Context) { w.rotateCredentials(ctx, &f.stores) }
	}
	w.Reopen = func(ctx context.Context) (*quorum.Locker, []*view.Reader) {
		if f.stores.Reread() != nil {
			return nil, nil // the configuration is being rewritten
		}
		next, readers, err := f.open(ctx, io.Discard)
		if err != nil {
			return nil, nil
		}
		old := next
		if errors.Is(next.Check(ctx), quorum.ErrMismatch) {
			next = nil
		} else {
			old = w.session.Swap(next)
		}
		go old.close(ctx) // ends within the session's close timeout
		if next == nil {
			return nil, nil
		}
		return next.Locker, readers
	}
	return w, nil
}

// open opens the stores selected by the flags and the current configuration.
func (f *watchFlags) open(ctx context.Context, stderr io.Writer) (s *session, readers []*view.Reader, err error) {
	f.stores.Wrap = func(s quorum.Store) quorum.Store {
		r := &view.Reader{Store: s}
		readers = append(readers, r)
		return r
	}
	s, err = openSession(ctx, &f.stores, stderr)
	return s, readers, err
}

// monitor is a set of stores being monitored.
type monitor struct {
	*view.Watcher
	session atomic.Pointer[session]

	mu       sync.Mutex     // held while credentials are rotated
	rejected configuredSets // the last credentials that did not work
	retryAt  time.Time      // when to try them again
}

// rotateCredentials applies new credentials in the configuration files, as quorum run does. It
// ignores other edits, which take effect when the stores report a membership change.
func (w *monitor) rotateCredentials(ctx context.Context, flags *storeFlags) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.session.Load()
	edited, err := flags.readSets()
	if err != nil || ctx.Err() != nil {
		return // the configuration is being rewritten, or the command is ending
	}
	dsns, nextDSNs := edited.current.Stores, cmp.Or(edited.next, edited.current).Stores // the new list may have replaced the old one
	rotated := configuredSets{current: rotatedSpec(s.sets.Current, dsns), next: rotatedSpec(s.sets.Next, nextDSNs)}
	applied := configuredSets{current: rotatedSpec(s.sets.Current, nil), next: rotatedSpec(s.sets.Next, nil)}
	if rotated.equal(applied) || (rotated.equal(w.rejected) && time.Now().Before(w.retryAt)) {
		return
	}
	ctx, cancel := context.WithTimeout(calllimit.With(ctx, s.callLimit), scaled(editLimit, s.callLimit))
	defer cancel()
	update, err := s.sets.Prepare(ctx, rotated.current, rotated.next, nil) // both sets are open
	if err != nil {
		w.rejected, w.retryAt = rotated, time.Now().Add(editRetryInterval)
		s.reporter.once("warning: keeping the previous configuration of the stores: %v", err)
		return
	}
	update.Commit(ctx)
}

// rotatedSpec returns the configuration of a set with the credentials in dsns, or nil if set is nil.
func rotatedSpec(set *livesets.Set, dsns []string) *livesets.Spec {
	if set == nil {
		return nil
	}
	spec := set.Spec
	spec.Stores = set.Rotated(dsns)
	return &spec
}

// close closes the stores. Cancel the context of the polls first.
func (w *monitor) close(ctx context.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.session.Load().close(ctx)
}
