package kvstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/hint"
)

// This file lets a poll also read the locks whose polls are almost due, so that a client that waits for many keys does
// not send a request for each. If the keys a and b are polled every 40 ms, and b is due 5 ms after a, the poll of a
// reads both, and the watch of b waits for that result. No poll waits for others to become due.

const (
	// A poll may be made early by a quarter of its interval.
	earlyPollDivisor = 4
	// A group polls an eighth sooner, because waiters that notice their turns together take longer to acquire.
	groupPollDivisor = 8
	// maxCombined limits the locks of one request. Their waiters notice simultaneous releases together, and
	// each then needs a connection.
	maxCombined = 4
	// maxSearched limits the planned polls that one request considers.
	maxSearched = 32
)

// pollOutcome says who made a watch's last poll.
type pollOutcome int

const (
	noPoll    pollOutcome = iota // the watch is new, or another waiter failed to make the poll; the next is separate
	ownPoll                      // the watch itself
	groupPoll                    // another waiter
)

// plannedPoll is a waiter's next poll, which the poll of another waiter may take over.
type plannedPoll struct {
	key           string
	earliest, due time.Time

	taken time.Time     // guarded by Store.mu while the poll is in Store.planned
	done  chan struct{} // closed when the request that took the poll has ended
	read  time.Time     // when that request cached the lock, or zero if it failed
}

// planPoll offers a poll to other waiters until it is withdrawn.
func (s *Store) planPoll(key string, due time.Time, interval time.Duration) *plannedPoll {
	p := &plannedPoll{key: key, earliest: due.Add(-interval / earlyPollDivisor), due: due}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.planned[p] = struct{}{}
	return p
}

// withdrawPoll ends the offer of p, which may be nil, and reports whether another waiter has taken it.
func (s *Store) withdrawPoll(p *plannedPoll) (taken bool) {
	if p == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.planned, p)
	return p.done != nil
}

// awaitPoll returns when the lock of a taken poll was read. It returns the zero time if the request has
// failed or is overdue, so that a dead connection does not hide all of its keys until the timeout.
func (s *Store) awaitPoll(ctx context.Context, p *plannedPoll, timeout time.Duration) time.Time {
	overdue := time.NewTimer(time.Until(p.taken.Add(hint.Overdue(time.Duration(s.latency.Load()), timeout))))
	defer overdue.Stop()
	select {
	case <-p.done:
	case <-overdue.C:
	case <-ctx.Done():
	}
	select {
	case <-p.done: // even if it was overdue
		return p.read
	default:
		return time.Time{}
	}
}

// pollInTurn waits for a turn and reads a lock. If combines is true, it also makes the planned polls that are almost due.
func (s *Store) pollInTurn(ctx context.Context, r *quorum.Request, combines bool) (e *entry, err error) {
	var others []*plannedPoll
	err = s.scheduler.do(ctx, waiting, func(ctx context.Context) (err error) {
		if combines {
			others = s.takePolls(r.Key)
			defer finishPolls(others)
		}
		e, err = s.refresh(ctx, r, others)
		return err
	})
	anotherItemMayBeTheCause := err != nil && len(others) > 0 && !errors.Is(err, context.DeadlineExceeded)
	if anotherItemMayBeTheCause {
		return s.pollInTurn(ctx, r, false)
	}
	return e, err
}

// takePolls removes and returns planned polls that may be made together with that of key. Their keys differ from
// it and from each other, as the driver requires. The caller must pass them to finishPolls.
//
// It prefers those that are due first. Otherwise each request would draw later polls forward, until all coincide.
func (s *Store) takePolls(key string) (taken []*plannedPoll) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, keys := time.Now(), []string{key}
	for _, p := range s.almostDue(now) {
		if len(keys) < maxCombined && !slices.Contains(keys, p.key) {
			delete(s.planned, p)
			p.taken, p.done = now, make(chan struct{})
			taken, keys = append(taken, p), append(keys, p.key)
		}
	}
	return taken
}

// almostDue returns planned polls that may be made now, in the order in which they are due. s.mu must be held.
func (s *Store) almostDue(now time.Time) (polls []*plannedPoll) {
	searched := 0
	for p := range s.planned { // in random order
		if !now.Before(p.earliest) {
			polls = append(polls, p)
		}
		if searched++; searched == maxSearched {
			break
		}
	}
	slices.SortFunc(polls, func(a, b *plannedPoll) int { return a.due.Compare(b.due) })
	return polls
}

func finishPolls(taken []*plannedPoll) {
	for _, p := range taken {
		close(p.done)
	}
}

// storedKeys returns the driver's keys for a lock and for those of other polls.
func storedKeys(key string, others []*plannedPoll) []string {
	keys := []string{keyOf(lockPrefix, key)}
	for _, other := range others {
		keys = append(keys, keyOf(lockPrefix, other.key))
	}
	return keys
}

// readCombined reads a lock and makes the other polls. One whose item is invalid reports that when it is repeated.
func (s *Store) readCombined(ctx context.Context, key string, others []*plannedPoll) (*entry, error) {
	items, v, err := s.getForPoll(ctx, storedKeys(key, others)...)
	if err != nil {
		return nil, err
	}
	for i, other := range others {
		if _, err := s.parseSnapshot(other.key, items[1+i], v); err == nil {
			other.read = time.Now()
		}
	}
	snap, err := s.parseSnapshot(key, items[0], v)
	if err != nil {
		return nil, err
	}
	return snap.entry, nil
}
