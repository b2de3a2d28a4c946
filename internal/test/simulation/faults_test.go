package simulation

import (
	"context"
	"time"
)

// injectFaults injects faults at random times for the length of the scenario, and then heals them.
func (s *simulation) injectFaults() {
	for {
		time.Sleep(min(s.faultRandom.upTo(s.gap), s.length-s.now()))
		if s.now() >= s.length {
			break
		}
		s.injectFault(nil)
	}
	s.timeline.end(s.now(), func(f *fault) bool { return f.network != "" && f.to < never })
	s.tracef("HEALED")
}

func (s *simulation) healed() bool { return s.now() >= s.length }

// injectFault starts a random fault. If the fault concerns one process, that is p unless p is nil.
func (s *simulation) injectFault(p *process) {
	r, scopes := s.faultRandom, s.on.among(scopeFeatures)
	if len(scopes) == 0 || s.healed() {
		return
	}
	if p == nil {
		p = pick(r, s.deployment.processes()...)
	}
	set := pick(r, s.deployment.sets()...)
	one := only(pick(r, set.stores.ids()...))
	kind := pick(r, append(s.on.among(networkFeatures), netRefuse)...)
	length := r.upTo(pick(r, time.Second/2, 2*time.Second, set.maxTTL/2, set.maxTTL, 2*set.maxTTL))
	switch pick(r, scopes...) {
	case faultLink:
		s.breakNetwork(p, one, kind, length)
	case faultStore:
		s.breakNetwork(nil, one, kind, length)
	case faultPartition:
		s.breakNetwork(p, pick(r, allStores, set.stores, set.stores&^one), kind, length)
	case faultOutage:
		s.breakNetwork(nil, pick(r, set.stores, set.stores&^one), kind, length)
	case faultPause:
		if length = min(length, s.length-s.now()); p.clock.pause(length) {
			s.tracef("FAULT %v pauses for %v", p, length)
			s.timeline.add(fault{span: span{s.now(), s.now() + length}, process: p, stores: allStores, effect: paused})
		}
	case faultDataLoss:
		if set.hasQuorumWithout(one) && s.timeline.affected(nil, s.instant(), recovering) == 0 {
			s.loseData(one)
		}
	case faultMassLoss:
		s.loseData(pick(r, set.stores, set.stores&^one, set.stores&storeMask(r.next())))
	}
}

func (s *simulation) breakNetwork(p *process, stores storeMask, kind feature, length time.Duration) {
	if stores == 0 {
		return
	}
	s.tracef("FAULT %s from %v to %v for %v", kind, p, stores, length)
	f := fault{span: span{s.now(), s.now() + length}, process: p, stores: stores, effect: unreachable, network: kind}
	if kind == netDuplicate {
		f.effect = strayVotes
	}
	s.timeline.add(f)
	if kind == netRefuse && s.throttles() && f.to < never {
		f.to, f.network = f.to+backoffAfter(f.to), ""
		s.timeline.add(f)
	}
}

// loseData restarts the stores, usually without their data.
func (s *simulation) loseData(stores storeMask) {
	for _, id := range stores.ids() {
		s.restart(id, s.faultRandom.oneIn(3))
	}
	s.checkStageKept()
}

// restart restarts a store. To keep its data, a key-value store fails over to a replica.
func (s *simulation) restart(id int, keep bool) {
	s.tracef("FAULT %s restarts, keeping its data: %v", storeName(id), keep)
	s.beginRecovery(id)
	kv, replicated := s.stores[id].(*kvServer)
	if replicated && keep {
		s.timeline.add(fault{span: span{s.now() - kv.lag(), never}, stores: only(id), effect: rolledBack})
	}
	if replicated || !keep {
		s.timeline.add(fault{span: span{s.now(), never}, stores: only(id), effect: erased})
	}
	s.stores[id].Restart(keep)
}

// checkStageKept records if data loss may have erased the stage of a change. For a client, a change
// lasts from its configuration until the client has noticed the end and its requests have arrived.
func (s *simulation) checkStageKept() {
	var configured bool
	s.deployment.locked(func() { configured = s.deployment.change != nil && s.deployment.change.rollingOut })
	recent := s.instant().since(noticeLimit)
	if s.timeline.delayedRequests(s.instant().since(lateLimit)) {
		recent = recent.since(lateLimit)
	}
	for _, f := range s.timeline.faultsIn(nil, recent, unreachable|paused) { // a client without a quorum cannot notice the end
		if f.to < never && s.timeline.blocksQuorum(f.stores, f.span) {
			recent.from = min(recent.from, f.from-readingInterval)
		}
	}
	for _, f := range s.timeline.faultsIn(nil, s.instant(), rolledBack) { // the replica may be older than the end of the change
		recent.from = min(recent.from, f.from)
	}
	lost := s.timeline.affected(nil, s.instant(), erased)
	if lost != 0 && (configured || s.timeline.changing(recent)) && s.timeline.blocksQuorum(lost|s.timeline.affected(nil, s.instant(), behind), recent) {
		s.timeline.add(fault{span: span{s.now(), never}, stores: allStores, effect: stageLost})
	}
}

func (s *simulation) beginRecovery(store int) {
	s.timeline.add(fault{span: span{s.now(), never}, stores: only(store), effect: recovering})
}

func (s *simulation) endRecovery(store int) {
	s.initialized.Or(uint32(only(store)))
	s.timeline.end(s.now(), func(f *fault) bool { return f.effect&(recovering|erased|rolledBack) != 0 && f.stores == only(store) })
}

// quarantineEnded interrupts a store that has the archive, just before another store's values are
// restored. A fault at a random time would rarely do that, so this one may also follow the healing.
func (s *simulation) quarantineEnded(store int) {
	if !s.on[faultDataLoss] || !s.provisioned.Load() || !s.archived.has(store) {
		return
	}
	r, others := s.faultRandom, s.deployment.sets()[0].stores&s.archived&^only(store)
	if others != 0 {
		one := only(pick(r, others.ids()...))
		s.interrupted.Store(uint32(one))
		s.breakNetwork(nil, one, netRefuse, r.upTo(shortestTTL/2))
	}
}

// abandonVotes records that p leaves votes behind that only expire.
func (s *simulation) abandonVotes(p *process) {
	s.timeline.add(fault{span: s.instant(), process: p, stores: allStores, effect: strayVotes})
}

// stageChanged is called when a request of p has updated the sets that a store serves. Bugs
// cluster around these moments, so it wakes idle clients and may inject a fault.
func (s *simulation) stageChanged(p *process, store int, caughtUp bool) {
	s.stageChangedAt.Store(int64(s.now()))
	if p.onStage != nil {
		p.onStage()
	}
	// An earlier fault can also have made an added store miss its initialization.
	missed := s.timeline.affected(p, s.instant(), unreachable) |
		s.timeline.affected(p, s.from(0), unreachable|paused)&^s.initial.stores&^storeMask(s.initialized.Load())
	for _, set := range s.deployment.sets() {
		for _, id := range (missed & set.stores).ids() {
			s.timeline.add(fault{span: span{s.now(), never}, stores: only(id), effect: behind})
		}
	}
	if caughtUp {
		s.timeline.end(s.now(), func(f *fault) bool { return f.effect == behind && f.stores == only(store) })
	}
	if !s.on[changeWakesClients] {
		return
	}
	next := make(chan struct{})
	close(*s.nextStage.Swap(&next))
	if s.faultRandom.oneIn(8) {
		s.injectFault(pick(s.faultRandom, p, nil))
	}
}

// idle is like sleep, but may end early at a stage transition.
func (s *simulation) idle(ctx context.Context, r *random, d time.Duration) bool {
	var stage chan struct{}
	if r.oneIn(2) {
		stage = *s.nextStage.Load()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-stage:
	case <-timer.C:
	}
	return ctx.Err() == nil
}

// sleep waits for d or until ctx is done, and reports whether ctx is still live.
func sleep(ctx context.Context, d time.Duration) bool {
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-ctx.Done():
		case <-timer.C:
		}
	}
	return ctx.Err() == nil
}
