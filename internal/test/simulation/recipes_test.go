package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/recipes/partition"
	"github.com/quorumlock/quorum/recipes/singleflight"
)

// runJob runs work as the function of a recipe, which promises that only one process at a time does
// the job. Jobs are compared by name, so the check does not rely on the recipe's choice of key.
func (k *call) runJob(job string, lease *quorum.Lease, work func()) {
	s, h := k.client.sim, k.track(k.client, lease)
	s.history.locked(func() {
		for _, o := range s.history.held {
			if o.running && o.job == job && o.validity() > 0 && h.validity() > 0 {
				s.fail("safety/two owners/"+string(k.workload), "%v began %s, which %v has had since %v", k.client, job, o.client, o.since)
			}
		}
		h.running, h.job = true, job
	})
	work()
	k.client.clock.awaitResume()
	if errors.Is(lease.Err(), quorum.ErrReleased) {
		s.fail("safety/released too early/"+string(k.workload), "%v has not finished %s", k.client, job)
	}
	h.endFunction()
}

// ownPartitions is a member of the group until it is canceled or the balance has been checked.
func (k *call) ownPartitions() {
	s, op := k.client.sim, k.begin("partition.Run")
	defer context.AfterFunc(s.balancing, k.cancel)()
	var names []string
	for i := range s.partitions {
		names = append(names, fmt.Sprint(i))
	}
	err := partition.Run(k.ctx, k.client.locker, k.key, names, func(ctx context.Context, name string, lease *quorum.Lease) error {
		k.runJob("partition "+name, lease, func() {
			if <-ctx.Done(); s.on[useSlowStop] {
				time.Sleep(k.random.upTo(stopLimit))
			}
		})
		return nil
	})
	if op.judge(err); err == nil {
		s.fail("wrong/partition.Run", "%v has left the group without an error", k.client)
	}
}

// checkBalance requires that the members come to own all partitions, that their counts differ by at
// most one, and that this lasts for more than a round of balancing. All faults must have healed.
func (s *simulation) checkBalance() {
	const backoffLimit = 10 * time.Second // until a member tries a partition again
	deadline := s.now() + 3*s.longestMaxTTL() + backoffLimit + stallLimit
	for balanced := 0; ; time.Sleep(time.Second) {
		counts, total := s.partitionCounts()
		switch {
		case len(counts) == 0:
			return
		case total == s.partitions && slices.Max(counts)-slices.Min(counts) <= 1:
			if balanced++; balanced == 3 {
				return
			}
		case s.now() > deadline:
			s.fail("stall/balance", "the members own %v of %d partitions", counts, s.partitions)
			return
		default:
			balanced = 0
		}
	}
}

// partitionCounts returns how many partitions each member owns, and their sum.
func (s *simulation) partitionCounts() (counts []int, total int) {
	owned := map[*call]int{}
	s.history.locked(func() {
		for _, k := range s.history.calls {
			if k.workload == workPartition && k.to == never && k.ctx.Err() == nil && !k.client.closing.Load() {
				owned[k] = 0
			}
		}
		for _, h := range s.history.held {
			if _, member := owned[h.call]; member && h.running && h.validity() > 0 {
				owned[h.call]++
				total++
			}
		}
	})
	return slices.Sorted(maps.Values(owned)), total
}

// callerKey is the context key of the call that has started a flight.
type callerKey struct{}

// newFlights returns the group that all workers of c share. Its cache is in the history, and the
// value of an entry is its name.
func (c *client) newFlights() *singleflight.Group[string] {
	s := c.sim
	return &singleflight.Group[string]{
		Locks: c.locker, Name: cacheKey,
		Load: func(_ context.Context, entry string) (_ string, ok bool, _ error) {
			s.history.locked(func() { _, ok = s.history.filled[entry] })
			return entry, ok, nil
		},
		Fill: func(ctx context.Context, entry string, lease *quorum.Lease) (_ string, err error) {
			caller := ctx.Value(callerKey{}).(*call)
			k := c.newCall(caller.random.fork(), workFlight) // it may outlast its callers
			k.key, k.from = caller.key, caller.from
			k.perform(func() { err = k.fill(entry, lease) })
			return entry, err
		},
	}
}

func (k *call) fill(entry string, lease *quorum.Lease) error {
	s, r := k.client.sim, k.random
	s.history.locked(func() {
		if at, ok := s.history.filled[entry]; ok && at < s.now() { // Load takes no time
			s.fail("wrong/needless fill", "%v fills entry %s, which was stored at %v", k.client, entry, at)
		}
	})
	err := pick(r, nil, nil, errJob)
	k.runJob("entry "+entry, lease, func() {
		time.Sleep(r.upTo(pick(r, time.Second/2, stopLimit)))
		if k.client.clock.awaitResume(); err == nil {
			s.history.locked(func() { s.history.filled[entry] = s.now() })
		}
	})
	return err
}

// getEntry reads the cache entry of the current period, so that callers regularly miss it together.
func (k *call) getEntry() {
	s, op := k.client.sim, k.begin("singleflight.Get")
	entry := fmt.Sprint(int(s.now() / (3 * time.Second)))
	k.beginWaiting()
	got, err := k.client.flights.Get(context.WithValue(k.ctx, callerKey{}, k), entry)
	op.judge(err)
	s.history.locked(func() {
		if _, filled := s.history.filled[entry]; err == nil && (!filled || got != entry) {
			s.fail("wrong/singleflight.Get", "%v got %q for entry %s; filled: %v", k.client, got, entry, filled)
		}
	})
}
