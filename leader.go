package quorum

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/engine/fanout"
)

const (
	watchInterval = time.Second           // the polling interval of WatchLeader
	maxVoteWait   = watchInterval / 4     // how long a watch waits for further votes of a lease that seems about to expire
	minLeaseLeft  = 10 * time.Millisecond // a watch treats a lease with less time left as expired
)

// Leader returns the [Label] of the leader of key, such as its address. If the leader set no
// label, the result is its program, host, process ID and start time. Leader waits only for the stores
// that it needs, and does not join the election. Any exclusive holder counts as the leader, whether
// or not it uses [Locker.Elect].
//
// The error matches [ErrNotHeld] if there is no leader, [ErrNoQuorum] if too few stores responded
// or they disagree, as during a handover, and [ErrMismatch] on a configuration mismatch.
func (l *Locker) Leader(ctx context.Context, key string) (string, error) {
	holder, err := l.leader(ctx, key, 0)
	return display.LabelText(holder.Label), err
}

// WatchLeader calls fn with the result of [Locker.Leader] immediately, and then within about a
// second of each change. fn receives "" when there is no leader. While too few stores respond, fn is
// called only once, with "", when the lease that was last seen runs out; see [Holder.Left].
// WatchLeader returns ctx's error when ctx is done, [ErrClosed] when the Locker is closed, or any
// other error from Leader.
//
// Each watch polls every store once a second, and sooner if the lease is about to expire. For
// occasional lookups, use Leader.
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
	var expiry time.Time // of the lease that was last seen; zero until the stores have settled who holds key
	last, reported, timeouts := "", false, 0
	for !l.isClosed() {
		sent := time.Now()
		holder, err := l.leaderBefore(ctx, expiry, key, l.backend().readLimit(s, timeouts))
		if timeouts++; !isTimeout(err) {
			timeouts = 0
		}
		current := last
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case l.isClosed():
			continue
		case err == nil, errors.Is(err, ErrNotHeld):
			current, expiry = identify(holder), sent.Add(holder.Left)
		case !errors.Is(err, ErrNoQuorum) && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled): // those may be transient
			return err
		}
		next := sent.Add(watchInterval)
		if left := time.Until(expiry); left < minLeaseLeft {
			current = ""
		} else if pause := left/2 - time.Since(sent); pause < time.Until(next) { // a read that takes as long can still see a renewal
			next = time.Now().Add(pause)
		}
		if current != last || (!reported && !expiry.IsZero()) {
			last, reported = current, true
			changed(last)
		}
		select {
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
			return ctx.Err()
		case <-l.leases.Closing:
		}
	}
	return l.backend().opError("watch", key, ErrClosed)
}

// leaderBefore is like leader, but gives up at expiry, so that a read that hangs cannot hide it. It ignores an
// expiry that has already passed.
//
// The fastest quorum may include a vote that the leader no longer renews, while a slower store has one that lasts. If
// the lease seems about to expire, leaderBefore therefore waits for the other stores. One of them may be silent, so
// the wait leaves time for the next read.
func (l *Locker) leaderBefore(ctx context.Context, expiry time.Time, key string, limit time.Duration) (Holder, error) {
	sent := time.Now()
	if sent.Before(expiry) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, expiry)
		defer cancel()
	}
	ctx, endWait := context.WithCancel(ctx)
	defer endWait()
	return l.readLeader(ctx, key, limit, func(left time.Duration) bool {
		reads := 3 * time.Since(sent) // this one, and twice as long for the next
		if left-reads >= 2*watchInterval {
			return true
		}
		spare := max(left, expiry.Sub(sent)) - reads
		time.AfterFunc(min(max(spare/4, time.Millisecond), maxVoteWait), endWait) // ends immediately
		return false
	})
}

// leader returns the writer that holds key. Its Left is how long it keeps the votes of a quorum unless it
// renews them. Errors are those of Leader. limit is as in [inspection].
func (l *Locker) leader(ctx context.Context, key string, limit time.Duration) (Holder, error) {
	return l.readLeader(ctx, key, limit, func(time.Duration) bool { return true })
}

// readLeader is like leader, but keeps waiting for further stores until suffices accepts the leader's time left.
func (l *Locker) readLeader(ctx context.Context, key string, limit time.Duration, suffices func(time.Duration) bool) (holder Holder, err error) {
	err = l.onCurrentSet(ctx, func(b *backend) (err error) {
		holder, err = b.leader(ctx, key, limit, suffices)
		return err
	})
	return holder, err
}

func (b *backend) leader(ctx context.Context, key string, limit time.Duration, suffices func(time.Duration) bool) (Holder, error) {
	err := b.require(ctx)
	if err == nil {
		err = b.inspectable()
	}
	if err != nil {
		return Holder{}, b.opError("inspect", key, err)
	}
	status, err := b.inspectHolders(ctx, key, inspection{limit: limit, enough: func(replies []fanout.Reply[State]) bool {
		stores := b.storeStatuses(replies)
		owner, free := b.evaluator().Holder(summarize(stores))
		if leader := b.quorumVote(stores, owner); leader.Owner != "" {
			return suffices(leader.Left)
		}
		return owner != "" || free // any two quorums share a store, so the remaining replies cannot change that
	}})
	if err != nil {
		return Holder{}, err
	}
	if status.Verdict == VerdictUnknown {
		return Holder{}, b.inspectionError(ctx, key, status)
	}
	leader := b.quorumVote(status.Stores, status.Owner)
	if leader.Owner == "" {
		return Holder{}, b.opError("inspect", key, ErrNotHeld)
	}
	return leader, nil
}

// quorumVote returns the vote whose expiry leaves owner without a quorum, or the zero value if owner has no quorum.
func (b *backend) quorumVote(stores []StoreStatus, owner string) (leader Holder) {
	votes := make([]Holder, len(stores))
	for i, s := range stores {
		if h := s.State.Holders; len(h) > 0 && h[0].Owner == owner {
			votes[i] = h[0]
			if h[0].Left <= 0 || h[0].Left > b.maxTTL { // the store cannot tell
				votes[i].Left = b.maxTTL
			}
		}
	}
	for _, v := range votes {
		if v.Left > leader.Left && b.set.shape.IsQuorum(func(i int) bool { return votes[i].Left >= v.Left }) {
			leader = v
		}
	}
	return leader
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
