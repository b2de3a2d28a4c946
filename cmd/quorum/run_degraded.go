//go:build unix

package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
)

const (
	// restartAllowance is how long a store may be unavailable before an unattended job warns about it.
	restartAllowance = 30 * time.Second
	// restartPollInterval is the initial time between two queries of the stores. It doubles up to
	// maxRestartPollInterval.
	restartPollInterval    = 250 * time.Millisecond
	maxRestartPollInterval = 2 * time.Second
)

// reportLastingDegradation is like reportDegraded, but stays silent about a store that is merely
// restarting, because cron mails any output. It waits for the store to return for restartAllowance,
// or until running is canceled, so it never delays the exit.
func (s *session) reportLastingDegradation(ctx, running context.Context) {
	stores := s.storeStatuses(ctx)
	mismatched := func(store quorum.StoreStatus) bool { return errors.Is(store.Err, quorum.ErrMismatch) }
	running, cancel := context.WithTimeout(running, restartAllowance)
	defer cancel()
	wait := restartPollInterval
	for degradedText(stores) != "" && !slices.ContainsFunc(stores, mismatched) && pause(running, wait) {
		wait = min(2*wait, maxRestartPollInterval)
		if latest := s.storeStatuses(running); running.Err() == nil {
			stores = latest
		}
	}
	if text := degradedText(stores); text != "" {
		message(s.reporter.stderr, "%s", text)
	}
}
