package simulation

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
)

// The longest times that an acquisition may take to give up.
const (
	overrunLimit = 2 * callLimit // after its context has ended or its Wait has elapsed
	attemptLimit = 6 * callLimit // for one attempt, including its repetition and the readings of the stage
)

// checkGivesUp requires that a waiting call returns soon after its caller has told it to. It requires history.mu.
func (s *simulation) checkGivesUp(k *call) {
	if k.waitingSince == never {
		return
	}
	if k.ctx.Err() != nil {
		k.endedAt = min(k.endedAt, s.now())
	}
	var cleanup time.Duration
	switch k.workload {
	case workAcquire, workDo, workValues, workForce:
	case workAll, workSlots:
		cleanup = releaseLimit // for the locks that it already has
	default:
		return // it does more than one acquisition
	}
	exceeds := func(since, limit time.Duration) bool {
		return s.now()-since > limit+cleanup && s.timeline.affected(k.client.process, s.from(since).since(wakeLimit), paused) == 0
	}
	switch outage := s.instant().since(attemptLimit + cleanup); {
	case exceeds(k.endedAt, overrunLimit):
		s.fail("stall/deadline", "%v still waits for %s, although its context had ended by %v", k.client, k.key, k.endedAt)
	case k.timeout && exceeds(k.waitingSince, max(k.wait+overrunLimit, attemptLimit)):
		s.fail("stall/Wait", "%v has waited for %s since %v with Wait(%v)", k.client, k.key, k.waitingSince, k.wait)
	case k.failOnOutage && exceeds(k.waitingSince, attemptLimit) && s.isCutOffThroughout(k.client.process, outage):
		s.fail("stall/FailOnOutage", "%v still waits for %s, although it has had no quorum since %v", k.client, k.key, outage.from)
	}
}

// isCutOffThroughout reports whether every request of p in window failed on so many stores that no set had a quorum.
func (s *simulation) isCutOffThroughout(p *process, window span) bool {
	var failed storeMask
	for _, f := range s.timeline.faultsIn(p, window, unreachable) {
		switch {
		case f.network != netRefuse && f.network != netHang:
			return false // it may take the place of another fault
		case f.from <= window.from && f.to >= window.to:
			failed |= f.stores
		}
	}
	spared := s.keyValue // its faults spare some operations
	return !spared && !slices.ContainsFunc(s.sets(), func(set storeSet) bool { return set.hasQuorumWithout(failed) })
}

// startStraggler starts a client that follows c, but reaches no store while c takes place. The returned
// function restores some of its connections, and requires that its acquisitions give up in time. Random
// faults rarely hide the stage for long enough.
func (s *simulation) startStraggler(ctx context.Context, c *change) (finish func()) {
	// Like any client of an earlier set, it would bind a store that has lost its data to that set.
	if !s.on[changeStraggler] || s.on[faultDataLoss] || s.on[faultMassLoss] {
		return func() {}
	}
	r := newRandom(s.seed + uint64(s.now())) // a separate stream leaves the rest of the scenario as it is
	p := s.newProcess(r, "straggler")
	program := &codeProgram{process: p}
	l, err := program.start(ctx, c.from, c.to)
	p.cutOff.Store(uint32(allStores))
	return func() {
		defer program.close(ctx)
		if err != nil || c.abandon || s.stranded.Load() {
			return
		}
		cutOff := pick(r, 0, 0, c.to.stores, c.to.stores&^c.from.stores, allStores)
		p.blind.Store(cutOff == 0)
		p.cutOff.Store(uint32(cutOff))
		acquire := func(name string, deadline, limit time.Duration, option quorum.Option) {
			ctx, cancel := context.WithTimeout(ctx, deadline)
			defer cancel()
			begin := s.now()
			lease, err := l.Acquire(ctx, p.name, option)
			if took := s.now() - begin; took > limit {
				s.fail("stall/"+name, "%v took %v without %v: %v", p, took, cutOff, err)
			}
			if err == nil {
				_ = lease.Release(ctx) // nobody else uses the key
			}
		}
		acquire("Wait", 2*attemptLimit, attemptLimit, quorum.Wait(time.Second))
		acquire("deadline", time.Second, time.Second+overrunLimit, quorum.WaitForever())
		if cutOff == 0 || !c.to.hasQuorumWithout(cutOff) {
			acquire("FailOnOutage", 2*attemptLimit, attemptLimit, quorum.FailOnOutage())
		}
	}
}
