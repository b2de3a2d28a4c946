//go:build unix

package run

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/engine/multilock"
)

// restartPause keeps a group that loses its keys repeatedly from flooding the stores.
const restartPause = 100 * time.Millisecond

// errShortLease means that the renewals of one key fell behind while quorum waited for another.
var errShortLease = errors.New("less than --margin was left of a lease")

// acquireGroup is like acquireChecked for the keys of --also. If it loses a key before it has all of
// them, it starts over with the rest of --wait. The last round is a single attempt, so that the
// error names what is in the way.
func (r *runFlags) acquireGroup(ctx context.Context, s *session.Session, key string) (session.Lock, error) {
	deadline, round := time.Now().Add(r.wait), *r
	for {
		held, err := round.acquireChecked(ctx, s, key)
		if err == nil && r.needsFreshLeases(held, r.live.current().Margin) {
			_ = held.Release(ctx) // otherwise the leases expire within the margin or the TTL
			err = errShortLease
		}
		if !errors.Is(err, quorum.ErrLost) && !errors.Is(err, errShortLease) {
			return held, err
		}
		wasLast := round.waitLimited && round.wait == 0
		if wasLast || !delay.Sleep(ctx, restartPause) {
			return nil, incompleteGroupError(err)
		}
		if !s.Reporter.Silent {
			layout.Message(s.Reporter.Stderr, "starting over, because a key was lost before all keys were acquired: %v", err)
		}
		round.wait = max(time.Until(deadline), 0)
	}
}

// needsFreshLeases reports whether the command could not start under held, but could under new leases.
func (r *runFlags) needsFreshLeases(held session.Lock, margin time.Duration) bool {
	return !r.noCommand && held.Remaining() <= margin && !r.holdLimit().endsLease(margin)
}

// incompleteGroupError reports the loss of a key as contention or as an outage. It does not match
// [quorum.ErrLost], because no work has been interrupted.
func incompleteGroupError(loss error) error {
	reason := quorum.ErrNoQuorum
	if isLoss(loss, quorum.LostForced, quorum.LostTakenOver) {
		reason = quorum.ErrHeld
	}
	return fmt.Errorf("%w: a key was lost before all keys were acquired: %v", reason, loss)
}

// notStartedCode returns the exit code for a lease that is too short to start the command. With --also,
// [exit.Lost] always means that the command has run.
func (r *runFlags) notStartedCode(limit holdLimit, margin time.Duration) int {
	switch {
	case limit.max > 0 && limit.max <= margin: // no lease could be long enough
		return exit.Usage
	case len(r.also) == 0:
		return exit.Lost
	case limit.endsLease(margin):
		return exit.Usage
	}
	return exit.Outage
}

// lockGroup is the group of locks held by quorum run --also. It reports the key and token of the
// first key on the command line.
type lockGroup struct {
	*quorum.Group
	first *quorum.Lease
}

func (s lockGroup) Key() string  { return s.first.Key() }
func (s lockGroup) Token() int64 { return s.first.Token() }

// acquireAll acquires all keys or none.
func acquireAll(ctx context.Context, locker *quorum.Locker, key string, also []string, options []quorum.Option) (session.Lock, error) {
	group, err := locker.AcquireAll(multilock.OnlyCall(ctx), append([]string{key}, also...), options...)
	if err != nil {
		return nil, err
	}
	s := lockGroup{Group: group}
	for _, lease := range group.Leases() {
		if lease.Key() == key {
			s.first = lease
		}
	}
	return s, nil
}
