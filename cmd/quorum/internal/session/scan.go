package session

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// A listing reads every key of a Redis database, so it can take minutes although all stores are
// healthy. Output that only informs uses a quick listing, and says if that is incomplete. A verdict
// requires a complete one.

const (
	MaxCountedLocks = 1000            // the maximum number of keys in a quick listing
	CountTimeout    = 3 * time.Second // the timeout of a quick listing
	ScanTimeout     = 5 * time.Minute // the timeout of a check that needs a complete listing
	// scanNoticeDelay is how long a listing runs before it reports its progress.
	scanNoticeDelay    = 2 * time.Second
	scanNoticeInterval = 5 * time.Second
)

// ScanTimeoutAdvice is the remedy for a listing that exceeds ScanTimeout.
const ScanTimeoutAdvice = "keep the locks apart from unrelated keys (on Redis, in a separate database), or increase --call-limit, which extends this timeout"

// ListQuickly lists the locks that can be found within CountTimeout.
func (s *Session) ListQuickly(ctx context.Context) (*view.Scan, error) {
	ctx, cancel := context.WithTimeout(ctx, Scaled(CountTimeout, s.CallLimit))
	defer cancel()
	return view.List(ctx, s.Locker, MaxCountedLocks)
}

// ListWithProgress is [view.List] that reports that it is still running if stderr is a terminal.
func ListWithProgress(ctx context.Context, locker *quorum.Locker, maxKeys int, stderr io.Writer) (*view.Scan, error) {
	if !layout.IsTerminal(stderr) {
		return view.List(ctx, locker, maxKeys)
	}
	began := time.Now()
	reporting, stop := context.WithCancel(ctx)
	var progress sync.WaitGroup
	defer progress.Wait()
	defer stop()
	progress.Go(func() { // ends with the listing
		for wait := scanNoticeDelay; delay.Sleep(reporting, wait); wait = scanNoticeInterval {
			layout.Message(stderr, "still listing the locks (%s elapsed)", view.Age(time.Since(began)))
		}
	})
	return view.List(ctx, locker, maxKeys)
}
