package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Slots is a counting semaphore with at most n concurrent holders. Create one with [Locker.Slots].
//
// Slot i is the lock KEY#i. Each holder and waiter also holds a shared lock on KEY#slots, labeled
// with n, which reveals clients that disagree on the number of slots.
type Slots struct {
	locker *Locker
	key    string
	n      int
	label  string

	verified atomic.Pointer[time.Time] // when the count last passed verifyCount; nil after a failure
}

// Slot is one held slot. A nil or zero Slot is not held, like a nil [Lease].
type Slot struct {
	*Group
	number int
}

const (
	maxSlots    = 1000     // bounds the duration of one pass over all slots
	countSuffix = "#slots" // names the shared lock that is labeled with n
	slotWait    = time.Second

	rejectionCalls = 3 // a client with another count acquires, inspects and releases the count lock
)

// Slots returns a semaphore with n slots, from 1 to 1,000. All clients of a key must use the same
// n; while any of them holds or waits for a slot, a client with a different n gets [ErrMismatch].
// Slots returns [ErrUnsupported] if a store does not support shared locks or inspection. It
// performs no I/O.
func (l *Locker) Slots(key string, n int) (*Slots, error) {
	b := l.backend()
	if b == nil {
		return nil, b.opError("slots", key, errNoLocker)
	}
	s := &Slots{locker: l, key: key, n: n, label: fmt.Sprintf("slots=%d", n)}
	err := checkKey(key, b.set.Limits().MaxKey-len(countSuffix))
	if err == nil && (n < 1 || n > maxSlots) {
		err = fmt.Errorf("%w: got %d slots, but the number must be between 1 and %d", ErrInvalidOption, n, maxSlots)
	}
	for _, m := range b.set.leaves {
		if err == nil && (!implements[Inspector](m) || !m.Limits().Shares) {
			err = fmt.Errorf("%w: store %q must support shared locks and inspection to provide slots", ErrUnsupported, m.Name())
		}
	}
	if err != nil {
		return nil, b.opError("slots", key, err)
	}
	return s, nil
}

// Acquire acquires a free slot, waiting until ctx is done or [Wait] elapses. Options and errors
// are as for [Locker.Acquire], except that [Shared] is not allowed. Waiting is not fair: a waiter
// queues for one slot at a time, and starts over about once a second.
func (s *Slots) Acquire(ctx context.Context, options ...Option) (*Slot, error) {
	if s == nil {
		s = new(Slots)
	}
	set, err := s.locker.with(options)
	if err == nil {
		err = requireContext(ctx)
	}
	if err == nil && set.mode == ModeShared {
		err = fmt.Errorf("%w: Slots cannot be used with Shared", ErrInvalidOption)
	}
	if err != nil {
		return nil, s.failed(err)
	}
	call := slotCall{Slots: s, options: options, settings: &set, deadline: time.Now().Add(set.wait)}
	defer call.releaseRest(ctx)
	var last error // from the last uninterrupted pass
	for {
		slot, err := call.try(ctx)
		if err == nil {
			return slot, nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		switch {
		case ctx.Err() != nil:
			return nil, withEndCause(last, ctx.Err())
		case set.wait == 0 || !retryable(err, set.failOnOutage):
			return nil, err
		case set.wait > 0 && !time.Now().Before(call.deadline):
			return nil, withEndCause(last, context.DeadlineExceeded)
		}
		if err := call.wait(ctx); err != nil && ctx.Err() == nil && !retryable(err, set.failOnOutage) {
			return nil, err
		}
	}
}

// TryAcquire is like Acquire but tries each slot only once.
func (s *Slots) TryAcquire(ctx context.Context, options ...Option) (*Slot, error) {
	return s.Acquire(ctx, append(slices.Clone(options), Wait(0))...)
}

// retryable reports whether an acquisition that failed may succeed later.
func retryable(err error, failOnOutage bool) bool {
	return errors.Is(err, ErrHeld) && !errors.Is(err, errNested) || errors.Is(err, ErrNoQuorum) && !failOnOutage && !errors.Is(err, errUnsuitable)
}

func (s *Slots) slotKey(i int) string { return fmt.Sprintf("%s#%d", s.key, i+1) }

// slotCall is one call of [Slots.Acquire]. It keeps the count lock while it waits, so that a slot
// passes from one holder to the next as quickly as a plain lock.
type slotCall struct {
	*Slots
	options  []Option
	settings *settings
	deadline time.Time // the end of a positive Wait

	count   *Lease // the count lock, if it has passed verifyCount
	slot    *Lease
	index   int  // of slot
	backOff bool // the last slot was released unused, so it may be free
}

// acquire acquires a lock with the caller's options. Heartbeats are not due until the call returns.
func (c *slotCall) acquire(ctx context.Context, key string, more ...Option) (*Lease, error) {
	lease, err := c.locker.Acquire(ctx, key, slices.Concat(c.options, more)...)
	if err == nil {
		lease.expectHeartbeat(0)
	}
	return lease, err
}

// discardLease releases the lease, if any, and clears it.
func discardLease(ctx context.Context, lease **Lease) {
	if *lease != nil {
		releaseUnused(ctx, *lease)
		*lease = nil
	}
}

// releaseRest releases the leases that the caller has not received.
func (c *slotCall) releaseRest(ctx context.Context) {
	discardLease(ctx, &c.slot)
	discardLease(ctx, &c.count)
}

// try makes one pass to acquire whichever of the count lock and a slot the call lacks.
func (c *slotCall) try(ctx context.Context) (*Slot, error) {
	// These limits run from the acquisition, so an earlier count lock would end before the slot.
	timed := c.settings.noRenew || c.settings.maxHold > 0 || c.settings.minHold > 0
	if timed || c.count.Err() != nil {
		count, err := c.acquireCount(ctx)
		discardLease(ctx, &c.count)
		if c.count = count; err != nil {
			c.backOff = c.slot != nil
			discardLease(ctx, &c.slot)
			return nil, err
		}
	}
	if c.slot == nil {
		var err error
		if c.n == 1 && c.settings.wait != 0 && !timed {
			err = c.wait(ctx) // there is no other slot to try first
		}
		if c.slot == nil && (err == nil || ctx.Err() == nil) {
			err = c.tryEachSlot(ctx)
		}
		if err != nil {
			return nil, err
		}
		if c.count.Err() != nil {
			return c.try(ctx) // only once, because the call has a slot now
		}
	}
	g := newGroup(ctx)
	g.add(c.count, c.slot)
	c.count, c.slot = nil, nil
	return &Slot{g.complete(), c.index + 1}, nil
}

// tryEachSlot tries each slot once, beginning with a random one.
func (c *slotCall) tryEachSlot(ctx context.Context) (err error) {
	first := rand.IntN(c.n)
	for i := range c.n {
		c.index = (first + i) % c.n
		if c.slot, err = c.acquire(ctx, c.slotKey(c.index), Wait(0)); errors.Is(err, ErrHeld) {
			continue
		}
		if err != nil && ctx.Err() != nil && i > 0 { // the earlier slots were held
			return c.failed(fmt.Errorf("%w: %d of %d slots are in use, and the rest were not tried", ErrHeld, i, c.n), ctx.Err())
		}
		return err
	}
	return c.failed(fmt.Errorf("%w: all %d slots are in use", ErrHeld, c.n))
}

// wait queues for one slot and keeps it, because a released slot would go to the next waiter. It
// waits at most a second, because another slot may become free.
func (c *slotCall) wait(ctx context.Context) (err error) {
	pause := slotWait/2 + rand.N(slotWait/2)
	if c.settings.wait > 0 {
		pause = min(pause, max(time.Until(c.deadline), 0))
	}
	if c.backOff {
		c.backOff = false
		sleep(ctx, pause)
		return nil
	}
	c.index = rand.IntN(c.n)
	for tried := 0; c.locker.backend().heldBy(ctx, c.slotKey(c.index)) != nil; c.index = (c.index + 1) % c.n {
		if tried++; tried == c.n {
			return c.failed(errNested) // this call chain holds every slot
		}
	}
	c.slot, err = c.acquire(ctx, c.slotKey(c.index), Wait(pause))
	return err
}

// acquireCount returns a count lock that has passed verifyCount.
func (c *slotCall) acquireCount(ctx context.Context) (*Lease, error) {
	// A client that is going to be rejected must not take the count lock, because earlier releases
	// fail as soon as they see another count. This check is not needed for safety, so it leaves
	// the reporting of other errors to the acquisition, and a busy client skips it.
	verified := c.verified.Load()
	if (verified == nil || time.Since(*verified) > slotWait) && ctx.Err() == nil && !c.locker.isClosed() {
		holders, err := c.countHolders(ctx)
		if err != nil && ctx.Err() != nil {
			return nil, err
		}
		if err := c.checkOldest(holders); err != nil {
			return nil, err
		}
	}
	count, err := c.acquire(ctx, c.key+countSuffix, Wait(0), Shared(), Label(c.label))
	if err != nil {
		return nil, err
	}
	if err := c.verifyCount(ctx); err != nil {
		c.verified.Store(nil)
		releaseUnused(ctx, count)
		return nil, err
	}
	now := time.Now()
	c.verified.Store(&now)
	return count, nil
}

// verifyCount returns nil if no client with another count can use a slot for as long as the caller
// keeps its count lock.
//
// Of two clients that disagree, the later one sees the other's count lock, because any two quorums
// intersect. Clients that arrive after the first inspection therefore give way to the caller, and
// only those that it reveals need to be gone. If the caller's count is the older one, they are
// about to be rejected, so verifyCount gives them the time for that.
func (c *slotCall) verifyCount(ctx context.Context) error {
	holders, err := c.countHolders(ctx)
	if err == nil {
		err = c.checkOldest(holders)
	}
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(holders, c.agrees)
	giveUp := time.Now().Add(rejectionCalls * c.locker.backend().callLimit(c.settings))
	for pause := c.settings.backoffMin; len(others) > 0; pause = min(2*pause, c.settings.backoffMax) {
		if !time.Now().Before(giveUp) || !sleep(ctx, min(pause, time.Until(giveUp))) {
			return c.failed(fmt.Errorf("%w: a client with another slot count has not withdrawn yet: %s", ErrHeld, others[0].Label))
		}
		if holders, err = c.countHolders(ctx); err != nil {
			return err
		}
		others = slices.DeleteFunc(others, func(other Holder) bool {
			return !slices.ContainsFunc(holders, func(h Holder) bool { return h.Owner == other.Owner })
		})
	}
	return nil
}

// agrees reports whether a holder of the count lock uses the same number of slots.
func (s *Slots) agrees(h Holder) bool {
	label, _, _ := strings.Cut(h.Label, " ")
	return label == s.label
}

// checkOldest returns [ErrMismatch] if the oldest holder of the count lock has another count. The
// stores' clocks thus decide which of two clients gives way, but safety does not depend on them.
func (s *Slots) checkOldest(holders []Holder) error {
	if len(holders) == 0 {
		return nil
	}
	oldest := slices.MinFunc(holders, olderFirst)
	if s.agrees(oldest) {
		return nil
	}
	return s.failed(slotsError(s.n, oldest.Label))
}

// countHolders returns one vote of each owner that may hold the count lock: the vote that completed
// its quorum, or else its latest. An owner does not hold the lock if a quorum has no vote for it.
func (s *Slots) countHolders(ctx context.Context) (holders []Holder, err error) {
	err = s.locker.onCurrentSet(ctx, func(b *backend) (err error) {
		holders, err = s.countHoldersOn(ctx, b)
		return err
	})
	return holders, err
}

func (s *Slots) countHoldersOn(ctx context.Context, b *backend) ([]Holder, error) {
	status, err := b.inspectHolders(ctx, s.key+countSuffix)
	if err != nil {
		return nil, err
	}
	answered := func(i int) bool { return status.Stores[i].Err == nil && !status.Stores[i].State.Quarantine }
	if !b.set.shape.IsQuorum(answered) {
		return nil, b.inspectionError(ctx, "acquire", s.key, status)
	}
	owners := map[string][]Holder{} // votes by store; the zero Holder is no vote
	for i, store := range status.Stores {
		for _, h := range store.State.Holders {
			if owners[h.Owner] == nil {
				owners[h.Owner] = make([]Holder, len(status.Stores))
			}
			owners[h.Owner][i] = h
		}
	}
	var holders []Holder
	for owner, votes := range owners {
		if b.set.shape.IsQuorum(func(i int) bool { return answered(i) && votes[i].Owner != owner }) {
			continue
		}
		var decisive Holder
		for _, vote := range slices.SortedFunc(slices.Values(votes), olderFirst) {
			if vote.Owner != owner {
				continue
			}
			decisive = vote
			if b.set.shape.IsQuorum(func(i int) bool { return votes[i].Owner == owner && !votes[i].Since.After(vote.Since) }) {
				break
			}
		}
		holders = append(holders, decisive)
	}
	return holders, nil
}

func olderFirst(a, b Holder) int {
	return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Label, b.Label))
}

func (s *Slots) failed(why ...error) error {
	return s.locker.backend().opError("acquire", s.key, why...)
}

// slotsError means that clients disagree on the number of slots. It matches [ErrMismatch] but
// replaces its message, which refers to stores. label is that of the other client.
func slotsError(n int, label string) error {
	other, holder := "a different number", label
	if text, process, _ := strings.Cut(label, " "); strings.HasPrefix(text, "slots=") {
		other, holder = text[len("slots="):], strings.Trim(process, "()")
	}
	return &specificError{fmt.Sprintf("slot count mismatch: this client uses %d, but %s uses %s; all clients of a key must use the same count", n, holder, other), ErrMismatch}
}

// Key returns the semaphore's key.
func (s *Slot) Key() string {
	if s.isZero() {
		return ""
	}
	return strings.TrimSuffix(s.leases[0].Key(), countSuffix)
}

// Number returns the slot's number, from 1 to n.
func (s *Slot) Number() int { return s.number }

// Token returns the fencing token of this slot. It orders the holders of this slot only, not
// those of different slots.
func (s *Slot) Token() int64 {
	if s.isZero() {
		return 0
	}
	return s.leases[len(s.leases)-1].Token()
}
