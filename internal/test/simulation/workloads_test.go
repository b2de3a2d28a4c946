package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
)

var errJob = errors.New("the job failed")

// prepare selects the key and the options of the call, and returns the function that performs it.
func (k *call) prepare() func() {
	s, r := k.client.sim, k.random
	switch k.workload {
	case workWatch:
		k.key = leaderKey
		return k.watchLeader
	case workQuery:
		return k.query
	case workConfigure:
		return k.configure
	case workPartition:
		k.key = groupKey
		return k.ownPartitions
	case workFlight:
		k.key = cacheKey
		return k.getEntry
	}
	k.drawOptions()
	k.key = plainKey(pick(r, 0, 0, 1, 2))
	switch k.workload {
	case workAll:
		return k.acquireAll
	case workSlots:
		if k.key = semaphoreKey; s.on.sometimes(r, useOtherCount, 5) {
			k.slots++
		}
		return k.acquireSlot
	case workElect:
		k.key = leaderKey
		return k.elect
	case workValues:
		k.key = valueKey
		return k.acquire
	case workForce:
		return k.acquire
	}
	if k.drawHolderOptions(); k.workload == workOnce {
		k.key, k.hold = jobKey, k.hold/8
		return k.once
	}
	if s.on.sometimes(r, useShared, 2) {
		k.options = append(k.options, quorum.Shared())
	}
	if k.workload == workDo {
		return k.do
	}
	return k.acquire
}

func plainKey(i int) string { return fmt.Sprint(plainPrefix, i) }

// acquire covers the methods that return a Lease.
func (k *call) acquire() {
	l := k.client.locker
	name, acquire := "Acquire", l.Acquire
	switch k.workload {
	case workTry:
		name, acquire = "TryAcquire", l.TryAcquire
	case workForce:
		name, acquire = "Force", l.Force
	}
	k.beginWaiting()
	for {
		op := k.begin(name)
		lease, err := acquire(k.ctx, k.key, k.options...)
		if op.judge(err); err == nil {
			h := k.use(k.ctx, k.track(k.client, lease))
			h.begin("Release").judgeRelease(h.Release(k.ctx))
			return
		}
		if k.workload != workTry || !errors.Is(err, quorum.ErrHeld) || !sleep(k.ctx, time.Second/2+k.random.upTo(time.Second/2)) {
			return
		}
	}
}

func (k *call) do() {
	op := k.begin("Do")
	k.beginWaiting()
	op.judge(k.client.locker.Do(k.ctx, k.key, func(ctx context.Context, lease *quorum.Lease) error {
		k.runFunction(ctx, op, lease)
		return nil
	}, k.options...))
}

// runFunction is the body of the functions that Do, Elect and Once call.
func (k *call) runFunction(ctx context.Context, op *operation, lease *quorum.Lease) *holding {
	s, r := k.client.sim, k.random
	h := k.track(k.client, lease)
	s.history.locked(func() { h.running = true })
	if k.use(ctx, h); s.on.sometimes(r, useClose, 12) && !s.healed() {
		k.client.closedByFunction.Store(true)
		s.history.locked(func() { h.inCloseUntil = never })
		k.client.closeLocker(pick(r, ctx, context.Background()))
		s.history.locked(func() { h.inCloseUntil = s.now() })
		k.client.requestRestart()
	}
	if ctx.Err() != nil && s.on[useSlowStop] {
		time.Sleep(r.upTo(stopLimit))
	}
	if s.on.sometimes(r, useFaultAfterJob, 4) {
		s.injectFault(k.client.process)
	} else if s.on.sometimes(r, useFaultAfterJob, 4) && s.on[useCancel] {
		k.cancel()
	}
	h.endFunction()
	s.tracef("%v returns from its function on %s", k.client, k.key)
	op.begin = s.now() // any further error concerns what follows the function
	return h
}

func (k *call) acquireAll() {
	op := k.begin("AcquireAll")
	k.beginWaiting()
	group, err := k.client.locker.AcquireAll(k.ctx, []string{k.key, plainKey(1 + k.random.intN(2)), plainKey(3)}, k.options...)
	if op.judge(err); err == nil {
		k.useGroup(group)
	}
}

func (k *call) acquireSlot() {
	s, op := k.client.sim, k.begin("Slots")
	semaphore := must(k.client.locker.Slots(k.key, k.slots))
	k.beginWaiting()
	slot, err := pick(k.random, semaphore.Acquire, semaphore.Acquire, semaphore.TryAcquire)(k.ctx, k.options...)
	if op.judge(err); err != nil {
		return
	}
	if slot.Number() < 1 || slot.Number() > k.slots {
		s.fail("safety/slot number", "%v has slot %d of %d", k.client, slot.Number(), k.slots)
	}
	k.useGroup(slot.Group)
}

func (k *call) useGroup(group *quorum.Group) {
	s := k.client.sim
	for _, lease := range group.Leases() {
		k.track(k.client, lease)
	}
	ctx, cancel := context.WithCancel(group.Context())
	defer cancel()
	defer context.AfterFunc(k.ctx, cancel)()
	defer context.AfterFunc(s.working, cancel)()
	s.idle(ctx, k.random, k.hold)
	k.client.clock.awaitResume()
	k.begin("Release").judgeRelease(group.Release(k.ctx))
}

func (k *call) elect() {
	c, s, op := k.client, k.client.sim, k.begin("Elect")
	if s.on[usePreferred] {
		k.options = append(k.options, quorum.Preferred(c.preferred))
	}
	if s.on.sometimes(k.random, useOptions, 4) {
		k.options = append(k.options, quorum.OnNewLeader(func(label string) { s.tracef("%v learns that %.9s leads", c, label) }))
	}
	k.beginWaiting()
	op.judge(c.locker.Elect(k.ctx, k.key, func(term context.Context, lease *quorum.Lease) error {
		k.runFunction(term, op, lease)
		s.judgeTerm(k, term, lease)
		k.beginWaiting()
		return nil
	}, k.options...))
}

func (k *call) watchLeader() {
	s, op := k.client.sim, k.begin("WatchLeader")
	defer context.AfterFunc(s.working, k.cancel)()
	op.judge(k.client.locker.WatchLeader(k.ctx, k.key, func(leader string) {
		s.history.locked(func() { k.leader = leader })
	}))
}

func (k *call) once() {
	s, r, op := k.client.sim, k.random, k.begin("Once")
	tick := fmt.Sprint(1000 + int(s.now()/(3*time.Second)) - r.intN(2))
	again := s.on.sometimes(r, useAgain, 8)
	if again {
		k.options = append(k.options, quorum.Again())
		s.history.locked(func() { s.history.tick(tick).reopened = true })
	}
	overrun := s.on.sometimes(r, useOverrun, 4) && !k.failing
	if overrun {
		k.maxHold, k.options = true, append(k.options, quorum.MaxHold(maxHold))
	}
	succeeded, overtaken := false, false
	k.beginWaiting()
	err := k.client.locker.Once(k.ctx, k.key, tick, func(ctx context.Context, lease *quorum.Lease) error {
		s.checkTickIsDue(k.client, tick, lease)
		h := k.runFunction(ctx, op, lease)
		if overrun {
			sleep(lease.Context(), maxHold)
			// The votes remain until they expire, because the job has not returned. MaxHold limits only the lease.
			s.history.locked(func() {
				s.history.busy[k.key] = max(s.history.busy[k.key], s.now()+s.longestMaxTTL())
			})
			successor := k.client.newCall(r, workOnce)
			successor.failing = true // it only reads the history, which must be enough to fence this job
			successor.perform(successor.prepare())
			op.begin = s.now()
		}
		if r.oneIn(6) || k.failing {
			return errJob
		}
		succeeded, op.outlasted = true, h.mayEndWithin(callLimit)
		s.tracef("%v completes tick %s", k.client, tick)
		s.history.locked(func() {
			t := s.history.tick(tick)
			if t.successes++; t.successes == 1 {
				t.succeededAt = s.now()
			}
			overtaken = slices.ContainsFunc(s.history.grants[k.key], func(g grant) bool { return g.token > lease.Token() })
		})
		return nil
	}, k.options...)
	s.checkOnceResult(k.client, tick, again, succeeded, err)
	if overtaken {
		s.checkOvertakenJob(k, tick, err)
	}
	op.judge(err)
}

func (k *call) configure() {
	s, op := k.client.sim, k.begin("Configure")
	op.ttl = pick(k.random, shortestTTL, s.timeline.lowestMaxTTL(s.instant()))
	op.judge(k.client.locker.Configure(quorum.TTL(op.ttl), quorum.AskOrder(drawOrder(k.random))))
}
