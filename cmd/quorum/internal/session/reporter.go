package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/engine/lockvalue"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// Reporter turns library events into user-facing messages.
type Reporter struct {
	Stderr  io.Writer
	Silent  bool              // suppresses messages about contention
	Waits   bool              // the subcommand waits for stores that cannot vote yet
	Slots   int               // the size of the semaphore that the subcommand acquires, or 0
	waiting chan quorum.Event // the latest event about waiting, for ReportWaiting
	printed sync.Map          // messages already printed, to suppress duplicates
	// ManyKeys means that the subcommand can lock any number of keys, so printed must not grow with them.
	ManyKeys bool
	// interactive means that standard error is a terminal.
	interactive bool
	// ShowsLoss means that the output of the subcommand reports a loss of values.
	ShowsLoss atomic.Bool
	// renewalFailed is when a failed renewal was last reported, in Unix
	// nanoseconds. It is 0 after a renewal that succeeded.
	renewalFailed atomic.Int64
	storeErrors
}

func NewReporter(stderr io.Writer) *Reporter {
	return &Reporter{Stderr: stderr, interactive: OnTerminal(), waiting: make(chan quorum.Event, 1)}
}

// OnTerminal reports whether standard error is a terminal.
func OnTerminal() bool { return layout.IsTerminal(os.Stderr) }

// Observe is the observer of the Locker.
func (r *Reporter) Observe(e quorum.Event) {
	switch e.Kind {
	case quorum.EventWaiting:
		if r.Silent && errors.Is(e.Err, quorum.ErrHeld) {
			return
		}
		select {
		case r.waiting <- e:
		default: // the previous one is still being reported
		}
	case quorum.EventAcquired:
		r.forgetGranted(e.Votes...)
	case quorum.EventNewSet:
		if r.Waits {
			r.Once("%s", newSetAdvice)
		}
	case quorum.EventRenewed:
		if r.renewalFailed.Swap(0) != 0 {
			layout.Message(r.Stderr, "renewal of %q has recovered", e.Key)
		}
	case quorum.EventRenewFailed:
		if !r.reportedRenewal(time.Now()) {
			layout.Message(r.Stderr, "cannot renew %q, which expires in %s: %s", e.Key, view.Time(e.Left), r.Causes(e.Votes))
		}
	case quorum.EventReleaseFail:
		r.reportUnreleased(e.Key, e.Store, e.Err)
	case quorum.EventStoreFailed:
		r.record(e.Store, e.Err)
	case quorum.EventStoreRecovered:
		r.forgetGranted(quorum.Vote{Store: e.Store, Outcome: quorum.OutcomeGranted})
	case quorum.EventTwin:
		r.reportDuplicate(e)
	case quorum.EventAdvice:
		if errors.Is(e.Err, request.ErrNotNotified) && (r.Silent || !r.interactive) {
			return // cron would send mail for every job; doctor shows the same advice
		}
		if r.ShowsLoss.Load() && lockvalue.IsLoss(e.Err) {
			return
		}
		if e.Store == "" {
			r.Once("warning: %v", e.Err)
			return
		}
		r.Once("warning: store %s: %s", e.Store, view.RootCause(e.Store, e.Err))
	case quorum.EventRefilled:
		if e.Err != nil {
			r.Once("warning: store %s rejoined although too few other stores reported their highest fencing token; "+
				"tokens still increase monotonically unless its clock was set back or there were other restarts in the preceding minutes", e.Store)
		}
	}
}

// reportDuplicate warns about a duplicate server, with advice only for the first such store.
func (r *Reporter) reportDuplicate(e quorum.Event) {
	cause := DuplicateCause
	if first, _ := r.printed.LoadOrStore(e.Kind, e.Store); first == e.Store {
		cause = view.RootCause(e.Store, e.Err)
	}
	r.Once("warning: store %s: %s", e.Store, cause)
}

// renewalReportInterval is the minimum interval between reports of failed renewals.
const renewalReportInterval = 10 * time.Second

// reportedRenewal reports whether a failed renewal was reported recently. If not, it records now
// as the time of the latest report.
func (r *Reporter) reportedRenewal(now time.Time) bool {
	last := r.renewalFailed.Load()
	if last != 0 && now.Sub(time.Unix(0, last)) < renewalReportInterval {
		return true
	}
	return !r.renewalFailed.CompareAndSwap(last, now.UnixNano())
}

// reportUnreleased reports that a store still has the lock. It prints one line even if both an
// event and Close report the failure.
func (r *Reporter) reportUnreleased(key, store string, err error) {
	if err == nil { // the release was still waiting for an earlier call
		err = errors.New("no response")
	}
	subject := [2]string{key, store}
	if r.ManyKeys {
		subject[0] = ""
	}
	if _, seen := r.printed.LoadOrStore(subject, true); !seen {
		layout.Message(r.Stderr, "cannot release %q in store %s, where it will expire after its TTL: %v", key, store, err)
	}
}

// Once writes a message unless the same one was written before.
func (r *Reporter) Once(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if _, seen := r.printed.LoadOrStore(text, true); !seen {
		layout.Message(r.Stderr, "%s", text)
	}
}

// ReportWaiting starts a goroutine that reports what the Locker is waiting for until ctx is
// canceled. It queries the stores, which would block an observer for too long. advise returns the
// next step for the votes of an attempt, or "".
func (r *Reporter) ReportWaiting(ctx context.Context, locker *quorum.Locker, advise func(context.Context, []quorum.Vote) string) {
	go func() { // ends with ctx
		for {
			select {
			case <-ctx.Done():
				return
			case e := <-r.waiting:
				layout.Message(r.Stderr, "waiting for %q (%s elapsed): %s", e.Key, view.Time(e.Took.Round(time.Second)), r.waitReason(ctx, locker, e))
				if next := advise(ctx, e.Votes); next != "" && ctx.Err() == nil {
					r.Once("%s", next)
				}
			}
		}
	}()
}

// waitReason describes the holder, the age and expiry of its lease, and the queue position, or else
// why the stores are unavailable.
func (r *Reporter) waitReason(ctx context.Context, locker *quorum.Locker, e quorum.Event) string {
	if !errors.Is(e.Err, quorum.ErrHeld) {
		return fmt.Sprintf("%s: %s", view.RootCause("", e.Err), r.Causes(e.Votes))
	}
	if r.Slots > 0 {
		return r.SlotWaitReason(e)
	}
	age := ""
	if status, err := locker.Inspect(writeprobe.Skip(ctx), e.Key); err == nil {
		// The last rejection may refer to an earlier holder, or to a turn that was reserved for another waiter.
		vote, found := blockingVote(status, e.Label)
		if found && vote.Label != e.Label {
			e.Label, e.Left = vote.Label, vote.Left
		}
		for _, h := range view.LockOf(status).Holders {
			if h.Owner == vote.Owner {
				age = " for " + view.Age(h.Age)
			}
		}
	}
	return "held by " + cmp.Or(view.Label(e.Label), "another client") + age + waitDetails(e)
}

// waitDetails describes the expiry of the holder's lease and the queue position, if they are known.
func waitDetails(e quorum.Event) (details string) {
	if e.Left > 0 {
		details = fmt.Sprintf(", expires in %s unless renewed", view.Time(e.Left))
	}
	if e.Place > 0 {
		details += fmt.Sprintf(", queue position %d", e.Place)
	}
	return details
}

// reportClose reports an error from Locker.Close, with one line for each store that still has a
// lock. An error that names no store is printed unchanged.
func (r *Reporter) reportClose(err error) {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return // nil: Close returns joined errors only
	}
	named := false
	for _, err := range joined.Unwrap() {
		op, ok := errors.AsType[*quorum.OpError](err)
		if !ok {
			continue
		}
		for _, v := range op.Votes {
			if v.Outcome == quorum.OutcomeUnknown || v.Outcome == quorum.OutcomeUndelivered {
				r.reportUnreleased(op.Key, v.Store, v.Err)
				named = true
			}
		}
	}
	if !named {
		layout.Message(r.Stderr, "%v", err)
	}
}
