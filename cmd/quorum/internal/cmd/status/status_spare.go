package status

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
)

// overview is the result of quorum status without a key.
type overview struct {
	status *quorum.Status // of the set, or of the lock that survives the fewest store failures
	list   *view.Scan
	// unchecked is why --spare cannot tell whether every held lock survives. status.Spare is then 0.
	unchecked error
}

// readOverview inspects the stores, and counts the locks or checks them for --spare.
func readOverview(ctx context.Context, s *session.Session, query statusQuery, stderr io.Writer) (o overview, err error) {
	if o.status, err = inspectRestored(ctx, s, "quorum", restoreWait(s, query)); err != nil { // any key shows which stores vote
		return o, err
	}
	inspected := time.Now()
	if o.list, err = s.ListQuickly(ctx); err != nil || !query.checksSpare {
		return o, err
	}
	if query.spare <= 0 || o.status.Spare < query.spare { // no lock can change the exit code
		limited, cancel := context.WithTimeout(ctx, session.Scaled(session.CountTimeout, s.CallLimit))
		defer cancel()
		o.status, _ = leastSpare(limited, s, o.status, o.list)
		return o, nil
	}
	if err := checkLocks(ctx, s, &o, query.spare, stderr); err != nil {
		return o, err
	}
	if o.status.Spare >= query.spare && (time.Since(inspected) > session.Scaled(session.CountTimeout, s.CallLimit) || missesVoter(o.list.Stores, o.status)) {
		current, err := s.Inspect(ctx, "quorum") // a store may have failed in the meantime
		if err != nil {
			return o, err
		}
		if current.Spare < o.status.Spare {
			o.status = current
		}
	}
	if o.status.Spare < query.spare {
		o.unchecked = nil // the result is certain
	} else if o.unchecked != nil {
		o.status.Spare = 0
	}
	return o, nil
}

// checkLocks lowers o.status to that of the weakest lock, or sets o.unchecked. It replaces the quick
// listing with a full one only if the result depends on that.
func checkLocks(ctx context.Context, s *session.Session, o *overview, spare int, stderr io.Writer) (err error) {
	timeout := session.Scaled(session.ScanTimeout, s.CallLimit)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var finished bool
	o.status, finished = leastSpare(ctx, s, o.status, o.list)
	if finished && o.status.Spare >= spare && (o.list.TimedOut || o.list.Truncated) {
		if o.list, err = session.ListWithProgress(ctx, s.Locker, 0, stderr); err != nil {
			return err
		}
		o.status, finished = leastSpare(ctx, s, o.status, o.list)
	}
	switch {
	case !o.list.Complete && !o.list.TimedOut:
		o.unchecked = uncheckedError(o.list.Gap(), "make sure that this client can list the keys of those stores")
	case !o.list.Complete:
		o.unchecked = uncheckedError(o.list.Gap(), session.ScanTimeoutAdvice)
	case !finished:
		o.unchecked = uncheckedError("reading their votes timed out after "+view.Time(timeout), "increase --call-limit, which extends this timeout")
	}
	return nil
}

func uncheckedError(cause, remedy string) error {
	err := errors.New("cannot check the held locks: " + cause)
	return session.WithNextStep(&exit.Error{Code: exit.Outage, Err: err}, remedy+"; to check only the stores and one lock, run quorum status --spare 1 KEY")
}

// concurrentInspections is the number of locks that leastSpare reads concurrently, so that a hung store
// does not delay each in turn.
const concurrentInspections = 32

// leastSpare returns the status of the listed lock that survives the fewest store failures, or
// overall if none survives fewer than the set itself. finished is false if ctx ended the search.
func leastSpare(ctx context.Context, s *session.Session, overall *quorum.Status, list *view.Scan) (_ *quorum.Status, finished bool) {
	doubtful := slices.DeleteFunc(slices.Clone(list.Names), func(listed *quorum.Status) bool {
		return listed.Verdict == quorum.VerdictFree || (!view.LacksVotes(listed) && !missesVoter(listed.Stores, overall))
	})
	for batch := range slices.Chunk(doubtful, concurrentInspections) {
		if overall.Spare <= 0 {
			break
		}
		statuses := make([]*quorum.Status, len(batch))
		var reading sync.WaitGroup
		for i, listed := range batch {
			reading.Go(func() { statuses[i], _ = s.Inspect(writeprobe.Skip(ctx), listed.Key) }) // nil if no client of this set can lock the key
		}
		reading.Wait()
		if ctx.Err() != nil || view.Expired(ctx) {
			return overall, false
		}
		for _, status := range statuses {
			if status != nil && status.Spare < overall.Spare {
				overall = status
			}
		}
	}
	return overall, true
}

// missesVoter reports whether a store that votes according to overall has failed in stores.
func missesVoter(stores []quorum.StoreStatus, overall *quorum.Status) bool {
	return slices.ContainsFunc(stores, func(s quorum.StoreStatus) bool {
		return !view.Votes(s) && slices.ContainsFunc(overall.Stores, func(o quorum.StoreStatus) bool { return o.Name == s.Name && view.Votes(o) })
	})
}
