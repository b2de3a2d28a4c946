// Package rwtest makes readers and writers contend randomly for one lock on any stores, and checks
// that writers are exclusive.
package rwtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/quorumsim"
)

// Stats counts the steps of a run, and those of each kind that succeeded.
type Stats struct {
	Steps, Acquired, Promoted, Demoted, Refused int
}

// Steps returns how many steps a test on real servers takes: few, ten times as many in a
// soak, or the number in the environment variable QUORUM_RW_STEPS. limit is the corresponding
// argument for [Run].
func Steps(few int) (steps int, limit time.Duration) {
	steps = soak.Pick(few, 10*few)
	if n, err := strconv.Atoi(os.Getenv("QUORUM_RW_STEPS")); err == nil {
		steps = n
	}
	return steps, time.Minute + time.Duration(steps)*50*time.Millisecond
}

// An actor's wait starts short, so that timeouts race with grants. It doubles after each failure,
// because no fixed wait is long enough on every machine, and halves after each success.
const (
	minWait = 150 * time.Millisecond
	maxWait = 20 * time.Second
)

// stallLimit ends a run in which no actor acquires the lock.
const stallLimit = 2 * time.Minute

// trial is one call of Run.
type trial struct {
	key      string
	deadline time.Time

	mu        sync.Mutex
	lastGrant time.Time
	left      int // steps that remain
	stats     Stats
	holders   map[*quorum.Lease]int // leases that may hold the lock, with their numbers in history
	history   quorumsim.History
	err       error
}

// Run makes readers and writers take the given number of random steps, however long that takes. It
// then continues until a promotion and a demotion have succeeded, or until limit has elapsed since
// the start. It fails if the lock stops being granted. locker creates a Locker for each actor.
func Run(ctx context.Context, locker func() *quorum.Locker, readers, writers, steps int, limit time.Duration, seed uint64) (Stats, error) {
	t := &trial{key: "shared", deadline: time.Now().Add(limit), lastGrant: time.Now(), left: steps, holders: map[*quorum.Lease]int{}}
	var all sync.WaitGroup
	for i := range readers + writers {
		a := &actor{t: t, locks: locker(), wait: minWait, rng: rand.New(rand.NewPCG(seed, uint64(i)))}
		if i < readers {
			a.options = []quorum.Option{quorum.Shared()}
		}
		all.Go(func() {
			for ctx.Err() == nil && t.more() {
				a.step(ctx)
			}
			a.release(ctx)
		})
	}
	all.Wait()
	if violations := quorumsim.Overlap(t.history); len(violations) > 0 {
		return t.stats, fmt.Errorf("%d violations, starting with %v", len(violations), violations[0])
	}
	return t.stats, t.err
}

// more reports whether the run continues, and counts a step.
func (t *trial) more() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.left--
	t.stats.Steps++
	if time.Since(t.lastGrant) > stallLimit {
		t.failLocked("the lock was not granted for %v", stallLimit)
	}
	if t.err != nil {
		return false
	}
	// The run takes extra steps until it has tested both conversions.
	converted := t.stats.Promoted > 0 && t.stats.Demoted > 0
	return t.left >= 0 || (!converted && time.Now().Before(t.deadline))
}

func (t *trial) fail(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failLocked(format, args...)
}

// failLocked keeps the first failure. The caller holds mu.
func (t *trial) failLocked(format string, args ...any) {
	if t.err == nil {
		t.err = fmt.Errorf(format, args...)
	}
}

// record appends an event to the history, whose clock is the event count. The caller holds mu.
func (t *trial) record(e quorumsim.Event) {
	e.At, e.Key = time.Duration(len(t.history)+1), t.key
	t.history = append(t.history, e)
}

// requested records the start of an acquisition or conversion, and returns its event.
func (t *trial) requested(mode quorum.Mode) quorumsim.Event {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := quorumsim.Event{What: quorumsim.Asks, Lease: len(t.history) + 1, Shared: mode == quorum.ModeShared}
	t.record(e)
	return e
}

// granted records that lease holds the lock as requested. A token of 0 is not checked.
func (t *trial) granted(request quorumsim.Event, lease *quorum.Lease, token int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastGrant = time.Now()
	request.What, request.Token = quorumsim.Acquires, token
	if lease.Err() != nil {
		request.Until = 1 // already lost, so only its token is checked
	}
	for other, number := range t.holders {
		if other.Err() != nil {
			t.record(quorumsim.Event{What: quorumsim.Loses, Lease: number})
			delete(t.holders, other)
		}
	}
	t.record(request)
	t.holders[lease] = request.Lease
}

// released records that lease no longer holds the lock.
func (t *trial) released(lease *quorum.Lease) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if number, ok := t.holders[lease]; ok {
		t.record(quorumsim.Event{What: quorumsim.Releases, Lease: number})
		delete(t.holders, lease)
	}
}

// actor is one reader or writer.
type actor struct {
	t       *trial
	locks   *quorum.Locker
	options []quorum.Option
	rng     *rand.Rand
	wait    time.Duration
	lease   *quorum.Lease
}

func (a *actor) step(ctx context.Context) {
	switch {
	case a.lease == nil:
		a.acquire(ctx)
	case a.rng.IntN(3) == 0:
		a.release(ctx)
	case a.rng.IntN(3) == 0:
		if err := a.lease.Extend(ctx, 10*time.Second); err != nil {
			a.release(ctx)
		}
	case a.lease.Mode() == quorum.ModeShared:
		a.promote(ctx)
	default:
		a.demote(ctx)
	}
}

func (a *actor) acquire(ctx context.Context) {
	mode := quorum.ModeExclusive
	if len(a.options) > 0 {
		mode = quorum.ModeShared
	}
	request := a.t.requested(mode)
	lease, err := a.locks.Acquire(ctx, a.t.key, append(a.options[:len(a.options):len(a.options)], quorum.Wait(a.wait))...)
	if err == nil {
		a.wait = max(a.wait/2, minWait)
	} else {
		a.wait = min(a.wait*2, maxWait)
	}
	switch {
	case err == nil:
		a.lease = lease
		a.t.granted(request, lease, lease.Token())
		a.t.count(&a.t.stats.Acquired)
	case errors.Is(err, quorum.ErrHeld):
		a.t.count(&a.t.stats.Refused)
	case errors.Is(err, context.DeadlineExceeded):
		// The wait has met only other waiters, or an outage.
	case ctx.Err() == nil && !errors.Is(err, quorum.ErrNoQuorum) && !errors.Is(err, quorum.ErrExpired): // the excluded errors are expected under load
		a.t.fail("acquire: %w", err)
	}
}

func (a *actor) promote(ctx context.Context) {
	request := a.t.requested(quorum.ModeExclusive)
	lease, err := a.lease.Promote(ctx)
	if err != nil {
		a.t.count(&a.t.stats.Refused)
		if !errors.Is(err, quorum.ErrHeld) {
			a.release(ctx)
		}
		return
	}
	a.t.released(a.lease)
	a.lease = lease
	a.t.granted(request, lease, lease.Token())
	a.t.count(&a.t.stats.Promoted)
}

func (a *actor) demote(ctx context.Context) {
	// Readers may be admitted as soon as the first request is sent. The lease keeps its token.
	a.t.released(a.lease)
	a.t.granted(a.t.requested(quorum.ModeShared), a.lease, 0)
	if err := a.lease.Demote(ctx); err != nil {
		a.release(ctx)
		return
	}
	a.t.count(&a.t.stats.Demoted)
}

func (a *actor) release(ctx context.Context) {
	if a.lease == nil {
		return
	}
	a.t.released(a.lease)
	if err := a.lease.Release(context.WithoutCancel(ctx)); err != nil && !errors.Is(err, quorum.ErrLost) && !errors.Is(err, quorum.ErrNoQuorum) {
		a.t.fail("release: %w", err)
	}
	a.lease = nil
}

func (t *trial) count(n *int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	*n++
}
