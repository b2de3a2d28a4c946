// Package election elects a leader by means of locks. The leader holds the lock on the election's key, and the other
// candidates wait for it. A term lasts as long as that hold.
//
// A preferred candidate cannot take the lock from a working leader, so it asks the leader to step down. For example, a
// standby leads while the primary restarts. The primary then waits for KEY, and announces itself by holding
// KEY#preferred. The standby sees that lock, ends its term and releases KEY. That is called a handover.
package election

import (
	"context"
	"errors"
	"sync"
)

// Preference is a candidate's priority.
type Preference uint8

const (
	NoPreference Preference = iota
	Preferred               // preempts other candidates
	Yields                  // yields to a preferred candidate
)

// PreferredSuffix names the lock that a waiting preferred candidate holds.
const PreferredSuffix = "#preferred"

// Candidate is one participant in an election. L is the type of a lease on Key.
type Candidate[L any] struct {
	Key        string
	Label      string
	Preference Preference
	// OnLeader receives the label of each new leader, and "" when its term is over. It may be nil. Calls never
	// overlap each other or a term of this candidate.
	OnLeader func(label string)

	// Acquire waits for the lock on Key. If OnLeader is set, it may pass the holders that it learns
	// of to onHolder.
	Acquire func(ctx context.Context, onHolder func(label string)) (L, error)
	// Accept starts the limits on holding a lease. It is called before the candidate calls or waits for
	// OnLeader, so that a stuck callback cannot keep the lock.
	Accept func(lease L)
	// Lead does the leader's work, releases the lease and reports whether it was lost.
	Lead func(ctx context.Context, lease L) (lost bool, err error)
	// Decline releases a lease under which no work was done.
	Decline func(ctx context.Context, lease L)
	// FollowsCrash reports whether the previous holder's lease expired.
	FollowsCrash func(lease L) bool
	// Hold acquires a lock and holds it until ctx is done or it is lost. It reports whether to try again.
	Hold func(ctx context.Context, key string) (again bool)
	// Owner identifies the acquisition that is known to hold a lock, or returns "".
	Owner func(ctx context.Context, key string) string
	// WatchLabel reports the label of a lock's holder, or "", and each change of it until ctx is done.
	// Its first report shows that the stores respond. If they stop, it reports "" when the holder's lease runs out.
	WatchLabel func(ctx context.Context, key string, changed func(label string))
	// WatchOwner is like WatchLabel for the result of Owner.
	WatchOwner func(ctx context.Context, key string, changed func(owner string))

	handover handover // only the goroutine of Run uses it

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
	lease, err := c.awaitTerm(ctx)
	if err != nil {
		return false, err
	}
	term, end := context.WithCancelCause(ctx)
	defer end(nil)
	if c.Preference == Yields {
		go c.awaitPreemption(term, c.handover, end) // ends with the term
	}
	c.setLeading(true, c.Label)
	lost, err := c.Lead(term, lease)
	c.setLeading(false, "")
	if by := (*preemption)(nil); ctx.Err() == nil && errors.As(context.Cause(term), &by) {
		c.handover.begin(by.announcement)
		return true, err
	}
	return lost, err
}

// awaitTerm blocks until the candidate may lead, and reports the other leaders meanwhile.
func (c *Candidate[L]) awaitTerm(ctx context.Context) (none L, _ error) {
	observing, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel()
	if c.OnLeader != nil {
		watch.Go(func() { c.WatchLabel(observing, c.Key, c.observeLeader) }) // ends with observing
	}
	for {
		c.yield(ctx)
		lease, err := c.campaign(ctx)
		if err != nil {
			return none, err
		}
		if err := ctx.Err(); err != nil {
			c.Decline(ctx, lease)
			return none, err
		}
		announcement := c.checkHandover(ctx, lease)
		if announcement == "" {
			c.Accept(lease)
			return lease, nil
		}
		c.Decline(ctx, lease)
		c.handover.begin(announcement)
	}
}

// checkHandover judges the last handover, and returns the announcement of the preferred candidate that
// should lead instead of this one, or "".
func (c *Candidate[L]) checkHandover(ctx context.Context, lease L) string {
	if c.Preference != Yields {
		return ""
	}
	announcement := c.Owner(ctx, c.Key+PreferredSuffix)
	c.handover.judge(announcement, c.FollowsCrash(lease))
	if c.handover.doubts() {
		return ""
	}
	return announcement
}

// campaign blocks until the candidate is elected.
func (c *Candidate[L]) campaign(ctx context.Context) (L, error) {
	campaigning, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.Preference == Preferred {
		go c.announce(campaigning) // ends when the campaign is over and the stores have acknowledged the release
	}
	return c.Acquire(ctx, c.observeLeader)
}

// setLeading records the start or the end of this candidate's term, and reports label as the leader.
func (c *Candidate[L]) setLeading(leads bool, label string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isNews := label != c.current // the watch may have seen this candidate's lock before its term began
	c.leads, c.current = leads, label
	if c.OnLeader != nil && isNews {
		c.OnLeader(label)
	}
}

// observeLeader records an observed leader, or "". Observations that arrive during this candidate's term
// are stale and ignored.
func (c *Candidate[L]) observeLeader(label string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.leads && label != c.current {
		c.current = label
		c.OnLeader(label)
	}
}
