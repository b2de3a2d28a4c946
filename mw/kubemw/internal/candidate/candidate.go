// Package candidate implements one participant in a leader election that an external elector
// drives. It does not depend on Kubernetes.
package candidate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorum"
)

// Candidate campaigns for the lock on Key. It is not safe for concurrent use.
type Candidate struct {
	Locks         *quorum.Locker
	Key, Identity string
	// Leads is true from the start of a term until the elector has stepped down.
	Leads bool

	lease   *quorum.Lease // the most recent lease, or nil
	failing bool          // the most recent renewal of lease failed
	timers  timers
}

// Leader describes the holder of the lock.
type Leader struct {
	Identity string
	Self     bool // the holder is this candidate
}

// Leader returns the current leader, or nil if there is none. After the candidate has lost its
// lease, Leader fails until Leads is false.
func (c *Candidate) Leader(ctx context.Context) (*Leader, error) {
	lost := c.lease.Err()
	if lost == nil {
		return &Leader{Identity: c.Identity, Self: true}, nil
	}
	if c.Leads { // another replica may have led in the meantime, so this term is over
		return nil, lost
	}
	identity, err := c.Locks.Leader(ctx, c.Key)
	if errors.Is(err, quorum.ErrNotHeld) {
		return nil, nil
	} else if err != nil {
		return nil, c.explain(err)
	}
	if identity == c.Identity { // the elector would take that lease for its own
		identity += " (another lease)"
	}
	return &Leader{Identity: identity}, nil
}

// Acquire takes the lock if it is free. Only Extend renews the lease. It has no margin, because only
// the elector's timers stop the work.
func (c *Candidate) Acquire(ctx context.Context, ttl time.Duration) error {
	began := time.Now()
	lease, err := c.Locks.TryAcquire(ctx, c.Key, quorum.TTL(ttl), quorum.NoRenew(), quorum.Margin(0), quorum.Label(c.Identity))
	if err != nil {
		return c.explain(err)
	}
	if err := checkCovers(lease, time.Since(began), c.timers.workAfterAcquisition(ttl)); err != nil {
		return errors.Join(err, lease.Release(ctx))
	}
	c.lease, c.failing = lease, false
	c.timers.renewed = time.Time{}
	return nil
}

// explain points out an error that the elector's retries cannot overcome.
func (c *Candidate) explain(err error) error {
	switch {
	case errors.Is(err, quorum.ErrInvalidTTL):
		return fmt.Errorf("no replica can ever be elected with these settings: the elector's LeaseDuration, in whole seconds, is not a valid TTL for lock %q: %w", c.Key, err)
	case errors.Is(err, quorum.ErrInvalidKey), errors.Is(err, quorum.ErrInvalidOption):
		return fmt.Errorf("no replica can ever be elected with these settings: %w", err)
	}
	return err
}

// retryPause separates the attempts of one renewal.
const retryPause = 250 * time.Millisecond

// Extend renews the lease. While the stores are unavailable or too slow, it retries until ctx is done
// or the lease expires. The elector's own retries can all fall into one timed-out call, and end the
// term after a short outage.
func (c *Candidate) Extend(ctx context.Context, ttl time.Duration) error {
	if c.Leads {
		c.timers.observe(ctx)
	}
	for {
		err := c.extendOnce(ctx, ttl)
		if !errors.Is(err, context.Canceled) { // a shutdown says nothing about the stores
			c.failing = err != nil
		}
		if err == nil {
			c.timers.renewed = time.Now()
		}
		transient := errors.Is(err, errTooSlow) || (errors.Is(err, quorum.ErrNoQuorum) && !errors.Is(err, quorum.ErrLost))
		if !transient {
			return err
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return err
		}
	}
}

// extendOnce extends the lease by ttl, or by more if the elector would otherwise outlast it.
func (c *Candidate) extendOnce(ctx context.Context, ttl time.Duration) error {
	began, work := time.Now(), c.timers.workAfterRenewal()
	covering := work + promptResponse + work/50 // the default drift allowance is about 1%
	err := c.lease.Extend(ctx, max(ttl, covering))
	if covering > ttl && errors.Is(err, quorum.ErrInvalidTTL) { // it exceeds MaxTTL
		err = c.lease.Extend(ctx, ttl)
	}
	if err != nil {
		return err
	}
	return checkCovers(c.lease, time.Since(began), work)
}

// promptResponse is the longest response time that always counts. If it did not, timers that leave
// no room for a response would depose every leader.
const promptResponse = time.Second

var errTooSlow = errors.New("the stores responded too slowly")

// checkCovers rejects a slow response after which the leader could work beyond its lease.
func checkCovers(lease *quorum.Lease, took, work time.Duration) error {
	left := lease.Remaining()
	if took <= promptResponse || left >= work {
		return nil
	}
	return fmt.Errorf("%w: after %v, lock %q has %v left, but the elector may need %v to step down; raise LeaseDuration",
		errTooSlow, took.Round(time.Millisecond), lease.Key(), left.Round(time.Millisecond), work.Round(time.Millisecond))
}

// Release releases the lease, or lets it expire if its renewal has failed. An elector that cannot
// renew calls Release before it stops the leader's work. A release could then admit a successor too
// early, and waiting for hung stores could keep the work running beyond the lease.
func (c *Candidate) Release(ctx context.Context) error {
	if c.failing {
		return nil
	}
	return c.lease.Release(ctx)
}
