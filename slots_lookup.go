package quorum

import (
	"cmp"
	"context"

	"github.com/quorumlock/quorum/internal/engine/fanout"
)

// SlotUsage describes who holds the slots of a semaphore and how many callers wait for one. Like a
// [Usage], it may already be stale when it is returned. Fields may be added.
type SlotUsage struct {
	// Holders maps the number of each held slot, from 1 to n, to its holder.
	Holders map[int]Holder
	// Waiting is the number of callers waiting for a slot. Goroutines that share a Locker may be
	// undercounted, and a crashed caller is counted for up to its TTL.
	Waiting int
}

// Lookup returns the holder of each slot and the number of waiters. It reads the slots concurrently,
// each as [Locker.Lookup] does and with the same errors. It also returns [ErrMismatch] if the
// semaphore's clients use a different number of slots.
func (s *Slots) Lookup(ctx context.Context) (SlotUsage, error) {
	if s == nil {
		s = new(Slots)
	}
	count, err := s.locker.Lookup(ctx, s.key+countSuffix)
	if err == nil {
		err = s.checkOldest(count.Holders)
	}
	slots, errs := make([]Usage, s.n), make([]error, s.n)
	if err == nil {
		fanout.Parallel(s.n, func(i int) bool {
			slots[i], errs[i] = s.locker.Lookup(ctx, s.slotKey(i))
			return errs[i] == nil
		})
		err = cmp.Or(errs...)
	}
	if err != nil {
		return SlotUsage{}, withReasons(err, func(e *OpError) { e.Op, e.Key = "inspect", s.key })
	}
	usage := SlotUsage{Holders: map[int]Holder{}}
	for i, slot := range slots {
		if len(slot.Holders) > 0 {
			usage.Holders[i+1] = slot.Holders[0]
		}
	}
	usage.Waiting = max(len(count.Holders)-len(usage.Holders), 0) // holders and waiters each have a count lock
	return usage, nil
}
