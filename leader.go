package quorum

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorum/internal/engine/display"
)

// watchInterval is the polling interval of WatchLeader.
const watchInterval = time.Second

// Leader returns the [Label] of the leader of key, such as its address. If the leader set no
// label, the result is its program, host, process ID and start time. Leader queries every store
// without joining the election. Any exclusive holder counts as the leader, whether or not it uses
// [Locker.Elect].
//
// The error matches [ErrNotHeld] if there is no leader, [ErrNoQuorum] if too few stores responded
// or they disagree, as during a handover, and [ErrMismatch] on a configuration mismatch.
func (l *Locker) Leader(ctx context.Context, key string) (string, error) {
	holder, err := l.leader(ctx, key, 0)
	return display.LabelText(holder.Label), err
}

// WatchLeader calls fn with the result of [Locker.Leader] immediately, and then within about a
// second of each change. fn receives "" when there is no leader and is not called while too few
// stores respond. WatchLeader returns ctx's error when ctx is done, [ErrClosed] when the Locker is
// closed, or any other error from Leader.
//
// Each watch polls every store once a second. For occasional lookups, use Leader.
func (l *Locker) WatchLeader(ctx context.Context, key string, fn func(leader string)) error {
	b := l.backend()
	err := b.require(ctx)
	if err == nil && fn == nil {
		err = errNoFunction
	}
	if err != nil {
		return b.opError("watch", key, err)
	}
	return l.watchHolder(ctx, key, l.callDefaults(), labelOf, func(label string) { fn(display.LabelText(label)) })
}

func labelOf(h Holder) string { return h.Label }
func ownerOf(h Holder) string { return h.Owner }

// watchHolder is WatchLeader for a call with the settings s. identify selects what it reports of the holder.
func (l *Locker) watchHolder(ctx context.Context, key string, s *leaseSettings, identify func(Holder) string, changed func(string)) error {
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	last, known, timeouts := "", false, 0
	for !l.isClosed() {
		holder, err := l.leader(ctx, key, l.backend().readLimit(s, timeouts))
		if timeouts++; !isTimeout(err) {
			timeouts = 0
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case l.isClosed(): // ends the loop
		case errors.Is(err, ErrNoQuorum): // may be transient
		case err != nil && !errors.Is(err, ErrNotHeld):
			return err
		case identify(holder) != last || !known:
			last, known = identify(holder), true
			changed(last)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-l.leases.Closing:
		}
	}
	return l.backend().opError("watch", key, ErrClosed)
}

// leader returns the writer that holds key. Errors are those of Leader. limit is as in [inspection].
func (l *Locker) leader(ctx context.Context, key string, limit time.Duration) (holder Holder, err error) {
	err = l.onCurrentSet(ctx, func(b *backend) (err error) {
		holder, err = b.leader(ctx, key, limit)
		return err
	})
	return holder, err
}

func (b *backend) leader(ctx context.Context, key string, limit time.Duration) (Holder, error) {
	err := b.require(ctx)
	if err == nil {
		err = b.inspectable()
	}
	if err != nil {
		return Holder{}, b.opError("inspect", key, err)
	}
	status, err := b.inspectHolders(ctx, key, inspection{limit: limit})
	if err != nil {
		return Holder{}, err
	}
	for _, s := range status.Stores {
		for _, h := range s.State.Holders {
			if status.Verdict == VerdictHeld && h.Owner == status.Owner {
				return h, nil
			}
		}
	}
	if status.Verdict != VerdictUnknown {
		return Holder{}, b.opError("inspect", key, ErrNotHeld)
	}
	return Holder{}, b.inspectionError(ctx, key, status)
}

// inspectionError explains why the responses in status do not settle who holds key.
func (b *backend) inspectionError(ctx context.Context, key string, status *Status) error {
	e := b.opError("inspect", key, ErrNoQuorum)
	for _, s := range status.Stores {
		if s.Err != nil {
			e.Votes = append(e.Votes, Vote{Store: s.Name, Outcome: OutcomeOf(s.Err), Err: s.Err, Took: s.Took})
		}
	}
	if !b.set.shape.IsQuorum(func(i int) bool { return !errors.Is(status.Stores[i].Err, ErrMismatch) }) {
		e.reasons[0] = ErrMismatch
	}
	return e.interrupted(ctx.Err(), b.set.isOutage(func(i int) error { return status.Stores[i].Err }))
}

// inspectable returns an error if any store does not implement [Inspector].
func (b *backend) inspectable() error {
	for _, m := range b.set.leaves {
		if !implements[Inspector](m) {
			return fmt.Errorf("%w: store %q cannot be inspected", ErrUnsupported, m.Name())
		}
	}
	return nil
}
