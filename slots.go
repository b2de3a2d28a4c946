package quorum

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Slots is a counting semaphore with at most n concurrent holders. Create one with [Locker.Slots].
//
// Slot i is the lock KEY#i. Each holder also holds a shared lock on KEY#slots, labeled with n,
// which reveals clients that disagree on the number of slots.
type Slots struct {
	locker *Locker
	key    string
	n      int
	label  string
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
)

// Slots returns a semaphore with n slots, from 1 to 1,000. All clients of a key must use the same
// n; while slots are held, a client with a different n gets [ErrMismatch]. Slots returns
// [ErrUnsupported] if a store does not support shared locks or inspection. It performs no I/O.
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
// are as for [Locker.Acquire], except that [Shared] is not allowed. Waiting is not fair: a freed
// slot goes to the first client that requests it.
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
	deadline := time.Now().Add(set.wait)
	var last error // from the last uninterrupted pass
	for {
		slot, err := s.tryAll(ctx, options)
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
		case set.wait > 0 && !time.Now().Before(deadline):
			return nil, withEndCause(last, context.DeadlineExceeded)
		}
		if err := s.waitForSlot(ctx, options, set.wait, deadline); err != nil && ctx.Err() == nil && !retryable(err, set.failOnOutage) {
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

// withEndCause adds the reason why the wait ended to err.
func withEndCause(err, why error) error {
	e := (*OpError)(nil)
	if errors.Is(err, why) || !errors.As(err, &e) {
		return err
	}
	ended := *e
	ended.reasons = append(slices.Clone(e.reasons), why)
	return &ended
}

// waitForSlot waits for one slot and releases it unused, so that the next pass can acquire it
// together with the count lock. It waits at most a second, because another slot may become free.
func (s *Slots) waitForSlot(ctx context.Context, options []Option, wait time.Duration, deadline time.Time) error {
	pause := slotWait/2 + rand.N(slotWait/2)
	if wait > 0 {
		pause = min(pause, max(time.Until(deadline), 0))
	}
	at := rand.IntN(s.n)
	for tried := 0; s.locker.backend().heldBy(ctx, s.slotKey(at)) != nil; at = (at + 1) % s.n {
		if tried++; tried == s.n {
			return s.failed(errNested) // this call chain holds every slot
		}
	}
	lease, err := s.locker.Acquire(ctx, s.slotKey(at), append(slices.Clone(options), Wait(pause))...)
	if err == nil {
		releaseUnused(ctx, lease)
	}
	return err
}

func (s *Slots) slotKey(i int) string { return fmt.Sprintf("%s#%d", s.key, i+1) }

// tryAll tries each slot once, beginning with a random one.
func (s *Slots) tryAll(ctx context.Context, options []Option) (*Slot, error) {
	with := func(more ...Option) []Option { return append(slices.Clone(options), more...) }
	count, err := s.locker.Acquire(ctx, s.key+countSuffix, with(Wait(0), Shared(), Label(s.label))...)
	if err != nil {
		return nil, err
	}
	if err := s.checkCount(ctx); err != nil {
		releaseUnused(ctx, count)
		return nil, err
	}
	first := rand.IntN(s.n)
	for i := range s.n {
		at := (first + i) % s.n
		lease, err := s.locker.Acquire(ctx, s.slotKey(at), with(Wait(0))...)
		if err == nil {
			g := newGroup(ctx)
			g.add(count, lease)
			return &Slot{g.complete(), at + 1}, nil
		}
		if !errors.Is(err, ErrHeld) {
			releaseUnused(ctx, count)
			if ctx.Err() != nil && i > 0 { // the earlier slots were held
				err = s.failed(fmt.Errorf("%w: %d of %d slots are in use, and the rest were not tried", ErrHeld, i, s.n), ctx.Err())
			}
			return nil, err
		}
	}
	releaseUnused(ctx, count)
	return nil, s.failed(fmt.Errorf("%w: all %d slots are in use", ErrHeld, s.n))
}

// checkCount returns [ErrMismatch] if another client uses a different number of slots. The caller
// holds the count lock. Of two clients that disagree, the later one sees the other's count lock,
// because any two quorums intersect.
func (s *Slots) checkCount(ctx context.Context) error {
	b := s.locker.backend()
	status, err := b.inspectHolders(ctx, s.key+countSuffix)
	if err != nil {
		return err
	}
	for _, store := range status.Stores {
		for _, h := range store.State.Holders {
			if label, _, _ := strings.Cut(h.Label, " "); label != s.label {
				return s.failed(slotsError(s.n, h.Label))
			}
		}
	}
	answered := func(i int) bool { return status.Stores[i].Err == nil && !status.Stores[i].State.Quarantine }
	if !b.set.shape.IsQuorum(answered) {
		return b.opError("acquire", s.key, ErrNoQuorum).interrupted(ctx.Err(), b.set.isOutage(func(i int) error { return status.Stores[i].Err }))
	}
	return nil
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
