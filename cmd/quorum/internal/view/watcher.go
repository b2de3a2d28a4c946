package view

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
)

const (
	listTimeout        = 10 * time.Second // the timeout for listing keys, as in quorum list
	maxInspectVanished = 32               // the maximum number of vanished locks to inspect per poll
	requestRate        = 200              // the average requests per second and store for listing locks
)

// Watcher polls a set of stores and maintains a [Snapshot]. Each poll makes one health query per
// store. Locks are listed separately, and less often when there are many.
type Watcher struct {
	Locker   *quorum.Locker
	Readers  []*Reader     // the stores of the Locker
	Interval time.Duration // the polling interval
	MaxLocks int           // the maximum number of locks to show; 0 means all
	// Reopen, if set, is called periodically while the stores report a configuration mismatch. It
	// returns the Locker and stores to poll from then on, or nil.
	Reopen func(context.Context) (*quorum.Locker, []*Reader)
	// Reload, if set, is called before each poll of the stores, and never concurrently with Reopen.
	Reload func(context.Context)
	// Explain, if set, adds to the errors in a status what only the stores' addresses reveal.
	Explain func(*quorum.Status)
	// WasUsed, if set, reports whether the stores prove that they are not new. It is called only
	// while all of them are quarantined.
	WasUsed func(context.Context) bool

	mu       sync.Mutex // also guards Locker and Readers once Run or Poll is called
	now      Snapshot
	history  history
	ages     Ages
	scan     *Scan     // the latest listing, or nil
	reopened time.Time // when Reopen was last called
}

// reopenInterval is the time between two calls of Reopen.
const reopenInterval = 10 * time.Second

// reopen follows a membership change and reports whether it switched stores.
func (w *Watcher) reopen(ctx context.Context) bool {
	if w.Reopen == nil || time.Since(w.reopened) < reopenInterval {
		return false
	}
	w.reopened = time.Now()
	locker, readers := w.Reopen(ctx)
	if locker == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.Locker, w.Readers = locker, readers
	w.history = history{held: map[string][]*holderObservation{}, recent: w.history.recent}
	return true
}

func (w *Watcher) locker() *quorum.Locker {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.Locker
}

// Run polls until ctx is canceled.
func (w *Watcher) Run(ctx context.Context) {
	var locks sync.WaitGroup
	locks.Go(func() {
		for ctx.Err() == nil {
			before := w.calls()
			w.pollLocks(ctx)
			delay.Sleep(ctx, max(w.Interval, time.Duration(w.calls()-before)*time.Second/requestRate))
		}
	})
	for ctx.Err() == nil {
		w.pollStores(ctx)
		delay.Sleep(ctx, w.Interval)
	}
	locks.Wait()
}

// Poll polls once. It lists the locks first, so that connection setup does not inflate the
// measured latency.
func (w *Watcher) Poll(ctx context.Context) *Snapshot {
	w.pollLocks(ctx)
	w.pollStores(ctx)
	return w.Snapshot()
}

// calls returns the highest request count of any store.
func (w *Watcher) calls() (n int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.Readers {
		n = max(n, r.Calls())
	}
	return n
}

func (w *Watcher) pollStores(ctx context.Context) {
	if w.Reload != nil {
		w.Reload(ctx)
	}
	locker := w.locker()
	status, err := locker.Inspect(ctx, "quorum") // any key shows which stores vote
	if err != nil || ctx.Err() != nil {
		return
	}
	if w.Explain != nil {
		w.Explain(status)
	}
	need := &quorum.OpError{}
	if _, err := locker.Inspect(ctx, ""); !errors.As(err, &need) { // an empty key fails without I/O, and the error has the quorum size
		need.Need = 1
	}
	restarted := AllQuarantined(status.Stores) && w.WasUsed != nil && w.WasUsed(ctx)
	stores, spare := newStores(status, restarted), Spare(status)
	switch {
	case CanLock(status):
	case HasMismatch(status.Stores): // other clients may still have a quorum
		if w.reopen(ctx) {
			w.pollStores(ctx)
			return
		}
		spare = "store configuration mismatch: if the membership has changed, configure the new list of stores"
	case restarted:
		spare = "the stores rejoin automatically when their quarantine ends"
	case AllQuarantined(status.Stores):
		spare = "if the stores are new, run quorum init"
	default: // Answer already reports that no quorum is available
		spare = fmt.Sprintf("a quorum requires %d votes", need.Need)
	}
	w.update(func(now time.Time, s *Snapshot) {
		w.history.recordStores(now, stores, CanLock(status))
		s.At = now
		s.Given = CanLock(status)
		s.Answer = Availability(status)
		s.Spare, s.Warning = spare, LossText(status)
		s.Need, s.Stores = need.Need, stores
		if w.scan != nil {
			s.Held = heldText(w.scan, s.Given)
		}
	})
}

func (w *Watcher) pollLocks(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	locker := w.locker()
	scan, err := List(limited, locker, w.MaxLocks)
	if err != nil || ctx.Err() != nil {
		return
	}
	list := scan.Listing
	list.Names = slices.DeleteFunc(list.Names, IsMarker)
	w.mu.Lock()
	vanished := w.history.vanished(list)
	w.mu.Unlock()
	ended := make([]*quorum.Status, len(vanished))
	var wg sync.WaitGroup
	for i, key := range vanished {
		ended[i] = &quorum.Status{Key: key, Verdict: quorum.VerdictUnknown}
		if i < maxInspectVanished {
			wg.Go(func() { ended[i], _ = locker.Inspect(writeprobe.Skip(limited), key) }) // cannot fail: the keys came from a listing
		}
	}
	wg.Wait()
	w.update(func(now time.Time, s *Snapshot) {
		for _, status := range ended {
			l := newLock(status, now)
			w.history.recordLock(now, status, &l, s.Need)
			if l.Held { // it is beyond MaxLocks, and no longer watched
				delete(w.history.held, status.Key)
			}
		}
		w.scan = scan
		locks := make([]Lock, len(list.Names))
		for i, status := range list.Names {
			locks[i] = newLock(status, now)
			if !isInternal(status.Key) {
				w.history.recordLock(now, status, &locks[i], s.Need)
			}
		}
		w.ages.Keep(locks, now, list.Complete)
		s.Held, s.Locks = heldText(scan, s.Given || s.At.IsZero()), rowsOf(locks, list.Complete)
		s.ListedAt, s.Gap, s.Voters = now, Printable(scan.Gap()), nil
		if scan.Truncated {
			s.Gap += " (--max)"
		}
		for _, store := range list.Stores {
			s.Voters = append(s.Voters, Printable(store.Name))
		}
	})
}

func (w *Watcher) update(change func(time.Time, *Snapshot)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.history.held == nil {
		w.history.held = map[string][]*holderObservation{}
	}
	change(time.Now(), &w.now)
	w.now.Number++
	w.now.Recent = slices.Clone(w.history.recent)
}

// Snapshot returns the latest snapshot, which is immutable.
func (w *Watcher) Snapshot() *Snapshot {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.now
	return &s
}
