// Package election elects a leader by means of locks. The leader holds the lock on the election's
// key. A preferred candidate that is waiting also holds KEY#preferred, and other leaders step down
// when they see that lock.
package election

import (
	"context"
	"errors"
	"sync"
)

// Preference is a candidate's priority.
type Preference uint8

// Priorities of a candidate.
const (
	NoPreference Preference = iota
	Preferred               // preempts other candidates
	Yields                  // yields to a preferred candidate
)

// PreferredSuffix names the lock that a waiting preferred candidate holds.
const PreferredSuffix = "#preferred"

var errPreempted = errors.New("quorum: preempted by a preferred candidate")

// Candidate is one participant in an election. L is the type of a lease on Key.
type Candidate[L any] struct {
	Key        string
	Label      string
	Preference Preference
	// OnLeader receives the label of each new leader, and may be nil. Calls never overlap each other
	// or a term of this candidate.
	OnLeader func(label string)

	// Acquire waits for the lock on Key. If OnLeader is set, it may pass the holders that it learns
	// of to onHolder.
	Acquire func(ctx context.Context, onHolder func(label string)) (L, error)
	// Lead does the leader's work, releases the lease and reports whether it was lost.
	Lead func(ctx context.Context, lease L) (lost bool, err error)
	// Decline releases a lease under which no work was done.
	Decline func(ctx context.Context, lease L)
	// Hold acquires a lock and holds it until ctx is done.
	Hold func(ctx context.Context, key string)
	// IsHeld reports whether a lock is known to be held.
	IsHeld func(ctx context.Context, key string) bool
	// Watch reports the label of a lock's holder, or "", and each change of it until ctx is done.
	Watch func(ctx context.Context, key string, changed func(label string))

	mu      sync.Mutex // held during calls of OnLeader
	leads   bool       // this candidate is the leader
	current string     // label of the leader that was reported last
}

// Run campaigns until ctx is done, Acquire fails, or Lead returns while the candidate is still the
// leader.
func (c *Candidate[L]) Run(ctx context.Context) error {
	for {
		again, err := c.term(ctx)
		switch ended := ctx.Err(); {
		case ended != nil && !errors.Is(err, ended):
			return errors.Join(ended, err)
		case ended != nil || !again:
			return err
		}
	}
}

// term waits for leadership and leads once. It reports whether to campaign again, which is the
// case after losing leadership or being preempted.
func (c *Candidate[L]) term(ctx context.Context) (again bool, err error) {
	lease, err := c.campaign(ctx)
	if err != nil {
		return false, err
	}
	if err := ctx.Err(); err != nil {
		c.Decline(ctx, lease)
		return false, err
	}
	term, end := context.WithCancelCause(ctx)
	defer end(nil)
	if c.Preference == Yields {
		if c.IsHeld(ctx, c.Key+PreferredSuffix) {
			c.Decline(ctx, lease)
			c.yield(ctx)
			return true, nil
		}
		// ends with the term
		go c.Watch(term, c.Key+PreferredSuffix, func(label string) {
			if label != "" {
				end(errPreempted)
			}
		})
	}
	c.lead()
	lost, err := c.Lead(term, lease)
	c.follow()
	if context.Cause(term) == errPreempted {
		c.yield(ctx)
		return true, err
	}
	return lost, err
}

// campaign blocks until the candidate is elected.
func (c *Candidate[L]) campaign(ctx context.Context) (L, error) {
	campaigning, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel()
	if c.OnLeader != nil {
		watch.Go(func() { c.Watch(campaigning, c.Key, c.observeLeader) })
	}
	if c.Preference == Preferred {
		// ends when the campaign is over and the stores have acknowledged the release
		go c.Hold(campaigning, c.Key+PreferredSuffix)
	}
	return c.Acquire(ctx, c.observeLeader)
}

// yield waits until the preferred candidate has been elected or has gone away.
func (c *Candidate[L]) yield(ctx context.Context) {
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	c.Watch(waiting, c.Key+PreferredSuffix, func(label string) {
		if label == "" {
			cancel()
		}
	})
}

// lead records that this candidate is the leader.
func (c *Candidate[L]) lead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leads = true
	c.current = c.Label
	if c.OnLeader != nil {
		c.OnLeader(c.current)
	}
}

// follow records that this candidate is no longer the leader.
func (c *Candidate[L]) follow() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leads = false
}

// observeLeader records an observed leader. Observations that arrive during this candidate's term are
// stale and ignored.
func (c *Candidate[L]) observeLeader(label string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.leads && label != "" && label != c.current {
		c.current = label
		c.OnLeader(label)
	}
}
