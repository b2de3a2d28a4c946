package session

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/settings/livesets"
	"github.com/quorumlock/quorum/internal/storekit/calllimit"
)

const (
	fileCheckInterval = time.Second
	// fileSettleTime is how long an edit must stay unchanged before it is used. A half-written file
	// can be valid and name the wrong server.
	fileSettleTime = 200 * time.Millisecond
	// editRetryInterval is the interval between attempts to apply a rejected edit, which may become
	// valid at a later stage of the change.
	editRetryInterval = 5 * time.Second
	// editLimit bounds the queries for one edit.
	editLimit = 15 * time.Second
)

// FileWatcher makes the Locker of a long-running subcommand follow the membership changes and new
// credentials in its configuration files. While the files are unchanged, it contacts no store.
type FileWatcher struct {
	Latest atomic.Pointer[knownSets]

	flags   Flags
	session *Session
	job     TTLUser // nil unless a job runs under the lease
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// knownSets are the configured set and, during a membership change, the new one.
type knownSets struct{ Set, NewSet *StoreSet }

// TTLUser depends on the TTL of a lease, which the MaxTTL of a new set can lower.
type TTLUser interface {
	CheckMaxTTL(time.Duration) error // rejects the new set
	ApplyMaxTTL(time.Duration)       // is called before the lease can become shorter
}

// WatchFiles starts a FileWatcher. The caller must stop it before it closes the session. job may be nil.
func (s *Session) WatchFiles(ctx context.Context, flags *Flags, job TTLUser) *FileWatcher {
	w := &FileWatcher{flags: *flags, session: s, job: job}
	w.Latest.Store(&knownSets{s.Set, s.NewSet})
	ctx, w.cancel = context.WithCancel(ctx)
	if flags.Rereadable() && flags.NewSet.Rereadable() {
		w.running.Go(func() { w.run(ctx) }) // ends when Stop is called
	}
	return w
}

func (w *FileWatcher) Stop() {
	w.cancel()
	w.running.Wait()
}

// LimitTTL returns ttl, or the MaxTTL of a known set if that is lower.
func (w *FileWatcher) LimitTTL(ttl time.Duration) time.Duration {
	sets := w.Latest.Load()
	if sets.NewSet != nil {
		ttl = min(ttl, sets.NewSet.MaxTTL)
	}
	return min(ttl, sets.Set.MaxTTL)
}

func (w *FileWatcher) run(ctx context.Context) {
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
		first, err := w.flags.readSets()
		if err == nil && isHandled(first) {
			continue
		}
		if !delay.Sleep(ctx, fileSettleTime) {
			continue
		}
		switch found, again := w.flags.readSets(); {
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

func (w *FileWatcher) warn(err error) {
	w.session.Reporter.Once("warning: keeping the previous configuration of the stores: %v", err)
}

// apply passes an edit to the Locker. If it returns an error, nothing has changed.
func (w *FileWatcher) apply(ctx context.Context, c configuredSets) error {
	ctx, cancel := context.WithTimeout(calllimit.With(ctx, w.session.CallLimit), Scaled(editLimit, w.session.CallLimit))
	defer cancel()
	var added *StoreSet
	u, err := w.session.sets.Prepare(ctx, c.current, c.next, func() (_ *livesets.Set, err error) {
		added, err = w.open(ctx, c)
		return added.Live(), err
	})
	if err != nil {
		return err
	}
	known := []*StoreSet{w.Latest.Load().Set, w.Latest.Load().NewSet, added}
	latest := &knownSets{Set: withCredentials(known, u.Current, c.current)}
	if u.Next != nil {
		latest.NewSet = withCredentials(known, u.Next, c.next)
		if w.job != nil {
			w.job.ApplyMaxTTL(u.Next.MaxTTL)
		}
	}
	w.Latest.Store(latest)
	u.Commit(ctx)
	return nil
}

// withCredentials returns the known set that live stands for, with the DSNs that a child process must inherit after an edit.
func withCredentials(known []*StoreSet, live *livesets.Set, edited *livesets.Spec) *StoreSet {
	set := *known[slices.IndexFunc(known, func(s *StoreSet) bool { return s != nil && s.Locker == live.Locker })]
	found := *set.Set
	found.DSNs = live.Rotated(edited.Stores)
	set.Set = &found
	return &set
}

// open opens the new set.
func (w *FileWatcher) open(ctx context.Context, c configuredSets) (*StoreSet, error) {
	if w.job != nil {
		if err := w.job.CheckMaxTTL(c.next.MaxTTL); err != nil {
			return nil, err
		}
	}
	set, err := openStoreSet(ctx, c.nextFlags, &w.flags, w.LimitTTL(w.flags.TTL), w.session.Reporter, w.session.options...)
	if err != nil {
		return nil, err
	}
	if !set.Live().Equal(c.next) {
		return nil, errors.Join(fmt.Errorf("%s changed while it was being read", set.From), set.Locker.Close(ctx))
	}
	return set, nil
}

// configuredSets is the content of the configuration files.
type configuredSets struct {
	current, next *livesets.Spec
	nextFlags     *storeset.Flags
}

func (c configuredSets) equal(other configuredSets) bool {
	return c.current.Equal(other.current) && c.next.Equal(other.next)
}

// readSets reads the configuration files.
func (f *Flags) readSets() (c configuredSets, err error) {
	flags, err := f.Reloaded()
	if err != nil {
		return c, err
	}
	_, err = os.Stat(f.NewSet.File)
	removed := f.NewSet.File != "" && errors.Is(err, fs.ErrNotExist) // the new list may have replaced the old one
	if !removed {
		if c.nextFlags, err = flags.Next(f.NewSet); err != nil {
			return c, err
		}
	}
	c.current, err = specOf(flags)
	if err == nil && c.nextFlags != nil {
		c.next, err = specOf(c.nextFlags)
	}
	return c, err
}

func specOf(flags *storeset.Flags) (*livesets.Spec, error) {
	found, err := flags.Find()
	if err != nil {
		return nil, err
	}
	settings, err := flags.Settings()
	if err != nil {
		return nil, err
	}
	return &livesets.Spec{Stores: found.DSNs, Strategy: settings.Strategy(), MaxTTL: flags.MaxTTL}, nil
}
