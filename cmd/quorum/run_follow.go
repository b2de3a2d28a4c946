//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/job"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/settings/livesets"
	"github.com/quorumlock/quorum/internal/storekit/calllimit"
)

const (
	fileCheckInterval = time.Second
	// fileSettleTime is how long an edit must stay unchanged before it is used. A half-written file
	// can be valid and name the wrong server.
	fileSettleTime = 200 * time.Millisecond
)

// fileWatcher makes the Locker of quorum run follow the membership changes and new credentials in its
// configuration files. While the files are unchanged, it contacts no store.
type fileWatcher struct {
	latest  atomic.Pointer[jobSets]
	shorten chan job.Timing // holds the latest timing until the supervisor reads it

	flags   runFlags // a copy, with the shortest TTL of any set so far
	session *session
	opened  map[*quorum.Locker]*storeSet
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// jobSets are the sets that a job knows, and a timing that is safe on all of them.
type jobSets struct {
	set, next *storeSet
	timing    job.Timing
}

// watchFiles starts a fileWatcher. The caller must stop it before it closes the session.
func (r *runFlags) watchFiles(ctx context.Context, s *session) (*fileWatcher, error) {
	w := &fileWatcher{shorten: make(chan job.Timing, 1), flags: *r, session: s, opened: map[*quorum.Locker]*storeSet{s.set.locker: s.set}}
	if s.next != nil {
		w.opened[s.next.locker] = s.next
		var err error
		if w.flags, err = r.limitedTo(s.next.maxTTL); err != nil {
			return nil, err
		}
	}
	w.latest.Store(&jobSets{s.set, s.next, w.flags.timing()})
	ctx, w.cancel = context.WithCancel(ctx)
	if r.stores.Rereadable() && r.stores.next.Rereadable() {
		w.running.Go(func() { w.run(ctx) }) // ends when stop is called
	}
	return w, nil
}

func (w *fileWatcher) stop() {
	w.cancel()
	w.running.Wait()
}

func (r *runFlags) timing() job.Timing { return job.Timing{Margin: r.margin, Grace: r.grace} }

// limitedTo returns the flags for a lease whose TTL is capped at the MaxTTL of a new set. It
// returns an error if the durations on the command line do not fit into that TTL.
func (r *runFlags) limitedTo(maxTTL time.Duration) (runFlags, error) {
	limited := *r
	limited.ttl = min(r.ttl, maxTTL)
	limited.deriveTiming()
	if err := limited.checkTiming(); err != nil {
		return *r, exit.Usagef("the new set limits --ttl to %v: %w", limited.ttl, err)
	}
	return limited, nil
}

func (w *fileWatcher) run(ctx context.Context) {
	applied := configuredSets{current: &w.session.sets.Current.Spec}
	if next := w.session.sets.Next; next != nil {
		applied.next = &next.Spec
	}
	var rejected configuredSets
	var retryAt time.Time
	isHandled := func(sets configuredSets) bool {
		return sets.equal(applied) || (sets.equal(rejected) && time.Now().Before(retryAt))
	}
	for delay.Sleep(ctx, fileCheckInterval) {
		first, err := w.flags.stores.readSets()
		if err == nil && isHandled(first) {
			continue
		}
		if !delay.Sleep(ctx, fileSettleTime) {
			continue
		}
		switch found, again := w.flags.stores.readSets(); {
		case err != nil && again != nil:
			w.warn(again)
		case err == nil && again == nil && found.equal(first):
			if err = w.apply(ctx, found); err == nil {
				applied, rejected = found, configuredSets{}
				continue
			}
			if ctx.Err() == nil && !found.equal(rejected) {
				w.warn(err)
			}
			rejected, retryAt = found, time.Now().Add(editRetryInterval)
		}
	}
}

func (w *fileWatcher) warn(err error) {
	w.session.reporter.once("warning: keeping the previous configuration of the stores: %v", err)
}

// apply passes an edit to the Locker. If it returns an error, nothing has changed.
func (w *fileWatcher) apply(ctx context.Context, c configuredSets) error {
	ctx, cancel := context.WithTimeout(calllimit.With(ctx, w.session.callLimit), scaled(editLimit, w.session.callLimit))
	defer cancel()
	limited := w.flags
	u, err := w.session.sets.Prepare(ctx, c.current, c.next, func() (_ *livesets.Set, err error) {
		if limited, err = w.flags.limitedTo(c.next.MaxTTL); err != nil {
			return nil, err
		}
		return w.open(ctx, c)
	})
	if err != nil {
		return err
	}
	latest := &jobSets{set: w.withCredentials(u.Current, c.current), timing: limited.timing()}
	if u.Next != nil {
		latest.next = w.withCredentials(u.Next, c.next)
	}
	w.latest.Store(latest)
	if latest.timing != w.flags.timing() { // before the lease can become shorter
		select {
		case <-w.shorten:
		default:
		}
		w.shorten <- latest.timing
	}
	w.flags = limited
	u.Commit(ctx)
	return nil
}

// withCredentials returns an open set with the DSNs that a child process must inherit after an edit.
func (w *fileWatcher) withCredentials(live *livesets.Set, edited *livesets.Spec) *storeSet {
	set := *w.opened[live.Locker]
	found := *set.Set
	found.DSNs = live.Rotated(edited.Stores)
	set.Set = &found
	return &set
}

// open opens the new set.
func (w *fileWatcher) open(ctx context.Context, c configuredSets) (*livesets.Set, error) {
	set, err := openStoreSet(ctx, c.nextFlags, &w.flags.stores, w.flags.ttl, w.session.reporter, w.session.options...)
	if err != nil {
		return nil, err
	}
	if live := set.live(); !live.Equal(c.next) {
		return nil, errors.Join(fmt.Errorf("%s changed while it was being read", set.From), set.locker.Close(ctx))
	}
	w.opened[set.locker] = set
	return set.live(), nil
}
