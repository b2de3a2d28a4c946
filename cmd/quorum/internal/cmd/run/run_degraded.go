//go:build unix

package run

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

const (
	// restartAllowance is how long a store may be unavailable before an unattended job warns about it.
	restartAllowance = 30 * time.Second
	// restartPollInterval is the initial time between two queries of the stores. It doubles up to
	// maxRestartPollInterval.
	restartPollInterval    = 250 * time.Millisecond
	maxRestartPollInterval = 2 * time.Second
)

// reportLastingDegradation is like ReportDegraded, but stays silent about a store that may merely be
// restarting, because cron mails any output. It reports such a store only if it is still unavailable
// after restartAllowance. It gives up when running is canceled, so it never delays the exit.
func reportLastingDegradation(running context.Context, s *session.Session, stores []quorum.StoreStatus) {
	failsPermanently := func(store quorum.StoreStatus) bool { return failure.IsPermanent(store.Err) }
	end, wait := time.Now().Add(restartAllowance), restartPollInterval
	for session.DegradedText(stores) != "" && !slices.ContainsFunc(stores, failsPermanently) && time.Now().Before(end) {
		if !delay.Sleep(running, wait) {
			return
		}
		stores, wait = s.StoreStatuses(running), min(2*wait, maxRestartPollInterval)
		if running.Err() != nil {
			return
		}
	}
	s.ReportDegraded(stores)
}
