package status

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/engine/writeprobe"
)

// slots is the capacity and usage of a key under quorum run --slots. It is zero for any other key.
type slots struct {
	Count   int          `json:"count"`
	Held    int          `json:"held"`
	Waiting int          `json:"waiting"`
	Holders []slotHolder `json:"holders"` // in the order of the slots

	waited time.Duration // the longest wait
}

// summary returns the age and the waiters of the whole semaphore.
func (s slots) summary() view.Lock {
	l := view.Lock{Held: s.Held > 0, Waiting: s.Waiting, Waited: s.waited}
	for _, h := range s.Holders {
		l.Age = max(l.Age, time.Since(h.Since))
	}
	return l
}

type slotHolder struct {
	Slot int `json:"slot"`
	holderJSON
}

// firstSlot returns the status of the first slot of key, and the number of slots that its holder uses, or 0.
// The status is nil if the key is too long to have slots.
func firstSlot(ctx context.Context, s *session.Session, key string) (first *quorum.Status, count int) {
	first, err := s.Inspect(writeprobe.Skip(ctx), session.SlotLockKey(key, 1))
	if err != nil {
		return nil, 0
	}
	for _, owner := range view.VotesByOwner(first) {
		if owner.Held {
			count = display.LabelSlots(owner.Label)
		}
	}
	return first, count
}

// searchedSlots bounds the search for a held slot. Only a listing could find every one, and that reads all
// keys of a Redis database.
const searchedSlots = 32

// searchSlots returns the largest number of slots that a holder of one of the first slots uses, or 0.
// Clients choose slots at random, so any of them may be the only one in use.
func searchSlots(ctx context.Context, s *session.Session, key string) int {
	counts := make([]int, searchedSlots)
	var reading sync.WaitGroup
	for i := range counts {
		reading.Go(func() {
			usage, _ := s.Lookup(ctx, session.SlotLockKey(key, i+1)) // empty after a failure; the first slot has shown that the semaphore is not full
			for _, h := range usage.Holders {
				counts[i] = display.LabelSlots(h.Label)
			}
		})
	}
	reading.Wait()
	return slices.Max(counts)
}

// readSlots reads the key of status as a semaphore, and makes the verdict apply to that. If count is 0, it does
// so only if the key is free as a lock and it finds a held slot.
func readSlots(ctx context.Context, s *session.Session, status *quorum.Status, count int) (slots, error) {
	if count == 0 && status.Verdict == quorum.VerdictFree {
		var first *quorum.Status
		if first, count = firstSlot(ctx, s, status.Key); first != nil && first.Verdict == quorum.VerdictUnknown {
			markUnknown(status, first)
		} else if first != nil {
			count = max(count, searchSlots(ctx, s, status.Key))
		}
	}
	if count == 0 || status.Verdict == quorum.VerdictUnknown {
		return slots{}, nil
	}
	semaphore, err := s.Slots(status.Key, count)
	if err != nil {
		return slots{}, err
	}
	usage, err := semaphore.Lookup(ctx)
	if err != nil {
		return slots{}, err
	}
	used := slots{Count: count, Held: len(usage.Holders), Waiting: usage.Waiting, Holders: []slotHolder{}, waited: usage.Waited}
	for _, number := range slices.Sorted(maps.Keys(usage.Holders)) {
		used.Holders = append(used.Holders, slotHolder{number, newHolderJSON(usage.Holders[number])})
	}
	status.Verdict = quorum.VerdictFree
	if used.Held == count {
		status.Verdict = quorum.VerdictHeld
	}
	return used, nil
}

// markUnknown makes the state of a key unknown, with the failures of the stores that hid its first slot.
func markUnknown(status, slot *quorum.Status) {
	status.Verdict, status.Spare, status.LocksOnly = quorum.VerdictUnknown, min(status.Spare, slot.Spare), slot.LocksOnly
	for _, failed := range slot.Stores {
		if i := slices.IndexFunc(status.Stores, func(s quorum.StoreStatus) bool { return s.Name == failed.Name }); i >= 0 && !view.Votes(failed) {
			status.Stores[i] = failed
		}
	}
}

// printSlots prints the usage of a semaphore and the holder of each slot.
func printSlots(w io.Writer, key string, used slots) error {
	rows := make([][]string, used.Count)
	for i := range rows {
		rows[i] = []string{strconv.Itoa(i + 1), "free", "", ""}
	}
	for _, h := range used.Holders {
		copy(rows[h.Slot-1][1:], []string{shortHolderName(h.Label, h.Owner), view.Age(time.Since(h.Since)), fmt.Sprint(h.Token)})
	}
	return cmp.Or(
		layout.PrintLines(w, key+": "+view.SlotsInUse(used.Held, used.Count), view.Waiters(used.summary())),
		layout.Table(w, []string{"SLOT", "HOLDER", "AGE", "TOKEN"}, rows),
	)
}
