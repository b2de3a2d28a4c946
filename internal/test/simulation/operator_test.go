package simulation

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/lockvalue"
)

// operate performs the planned changes one after another. The operator makes mistakes that the
// manual declares harmless, but keeps the rules in docs/operations/membership.md.
func (s *simulation) operate(ctx context.Context, r *random) {
	var c *change
	for i, planned := range s.changes {
		if !sleep(ctx, r.upTo(pick(r, 0, time.Second, s.length/3))) {
			return
		}
		if s.restoreStage(ctx, r, c); s.stranded.Load() {
			return
		}
		c = &change{plannedChange: planned, revisits: c != nil && (c.abandon || planned.to == c.from)}
		if s.performChange(ctx, r, c, s.changes[i+1:]); c.abandon != planned.abandon {
			break // the later changes start from another set
		}
	}
	sleep(ctx, s.length-s.now())
	s.restoreStage(ctx, r, c)
}

// restoreStage repeats the last command of a change if the stores may have lost its result.
func (s *simulation) restoreStage(ctx context.Context, r *random, c *change) {
	permanent := span{never, never}
	retired, empty := s.timeline.affected(nil, permanent, unreachable), s.timeline.affected(nil, permanent, erased)
	switch {
	case c == nil || s.stranded.Load() || s.timeline.affected(nil, permanent, stageLost) == 0:
	case c.abandon && !c.from.hasQuorumWithout(empty) && c.to.hasQuorumWithout(^retired):
		s.strand(excuseAbandonUnrepeatable)
	case c.from.hasQuorumWithout(retired):
		s.conclude(ctx, r, c, false)
	default: // the command needs the retired stores
		s.strand(excuseStageUnrecoverable)
	}
}

// strand records that repeating a command cannot help, for a reason that the manual names. The
// operator then stops, and the run checks only safety.
func (s *simulation) strand(reason *excuse) {
	s.excuse(reason)
	s.stranded.Store(true)
	s.timeline.add(fault{span: span{s.now(), never}, stores: allStores, effect: stageLost})
}

// conclude takes a change to its end. It completes a change that can no longer be abandoned.
func (s *simulation) conclude(ctx context.Context, r *random, c *change, everyStore bool) {
	if c.abandon && !s.runCommands(ctx, r, c, everyStore, quorum.ChangeOld) {
		s.deployment.locked(func() { c.abandon = false })
	}
	if !c.abandon {
		s.runCommands(ctx, r, c, everyStore, quorum.ChangeDone)
	}
}

func (s *simulation) performChange(ctx context.Context, r *random, c *change, later []plannedChange) {
	s.tracef("CHANGE %v to %v, abandon %v", c.from, c.to, c.abandon)
	var clients []*client
	s.deployment.locked(func() { s.deployment.change, c.rollingOut, clients = c, true, slices.Clone(s.deployment.clients) })
	s.checkStageKept()
	var punctual, everyone sync.WaitGroup
	completes := !c.abandon
	for _, client := range clients {
		r := r.fork()
		late := s.on.sometimes(r, changeLateConfig, 2)
		if !late {
			punctual.Add(1)
		}
		everyone.Go(func() {
			if s.rollOut(ctx, r, client, c, late); !late {
				punctual.Done()
			}
			if len(later) > 0 && completes && s.on.sometimes(r, changeEarlyConfig, 2) {
				s.rollOutEarly(ctx, r, client, c, later[0].to)
			}
		})
	}
	punctual.Wait()

	finishStraggler := s.startStraggler(ctx, c)
	s.timeline.beginUsing(c.to, s.now())
	s.deployment.locked(func() { c.rollingOut = false })
	s.advance(ctx, r, c)
	if c.abandon {
		if r.oneIn(2) {
			s.failToOpen(ctx, r, c)
		}
		s.conclude(ctx, r, c, false)
	}
	if len(later) > 0 || !s.on[changeRetire] { // stores that missed a change must be updated before the next one
		s.conclude(ctx, r, c, true)
		s.timeline.end(s.now(), func(f *fault) bool { return f.effect == behind })
	}
	s.deployment.locked(func() { s.deployment.current = c.result() })
	s.timeline.useOnly(c.result(), s.now())
	s.retire(r, c, later)
	finishStraggler()
	everyone.Wait()
	s.deployment.locked(func() { s.deployment.change = nil })
}

// advance lets one or two operators take the change to its last stage before any abandonment.
func (s *simulation) advance(ctx context.Context, r *random, c *change) {
	stages := []quorum.ChangeStage{quorum.ChangeDone}
	if c.abandon {
		stages = []quorum.ChangeStage{pick(r, quorum.ChangeJoining, quorum.ChangeJoined)}
	} else if s.on[changeInSteps] {
		stages = []quorum.ChangeStage{quorum.ChangeJoining, quorum.ChangeOpened, quorum.ChangeDone}
	}
	var second sync.WaitGroup
	if r := r.fork(); s.on[changeTwoOperators] {
		second.Go(func() {
			sleep(ctx, r.upTo(c.from.maxTTL))
			s.runCommands(ctx, r, c, false, stages...)
		})
	}
	s.runCommands(ctx, r, c, false, stages...)
	second.Wait()
}

// failToOpen runs a command whose connections to some stores fail while it changes the stage. Its
// requests may still arrive after the operator has given up.
func (s *simulation) failToOpen(ctx context.Context, r *random, c *change) {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	p, waited := s.newProcess(r, "operator"), s.now()+min(c.from.maxTTL, c.to.maxTTL)/2
	p.lateLimit *= 3
	p.onStage = func() {
		if r := p.random; s.now() > waited && ctx.Err() == nil && r.oneIn(3) {
			stores := pick(r, c.from.stores, c.to.stores, allStores) & pick(r, allStores, storeMask(r.next()))
			s.breakNetwork(p, stores, pick(r, netLate, netLate, netRefuse, netDrop), time.Second)
			time.AfterFunc(r.upTo(time.Second), giveUp)
		}
	}
	c.opening = true
	s.runCommand(ctx, p, c, quorum.ChangeOpened, never)
}

// retire shuts down the removed stores that no later change needs.
func (s *simulation) retire(r *random, c *change, later []plannedChange) {
	removed := (c.from.stores | c.to.stores) &^ c.result().stores
	for _, next := range later {
		removed &^= next.to.stores
	}
	if s.on[changeRetire] {
		s.breakNetwork(nil, removed, pick(r, netRefuse, netHang), never)
	}
	for _, id := range removed.ids() {
		s.endRecovery(id)
	}
}

// rollOut configures a change in a client, possibly after a wrong attempt or a delay.
func (s *simulation) rollOut(ctx context.Context, r *random, client *client, c *change, late bool) {
	if s.on.sometimes(r, changeWrongConfig, 2) {
		wrong := c.to
		wrong.maxTTL += time.Second
		_ = client.reconfigure(c.from, wrong) // the library may accept or reject a wrong set
		sleep(ctx, r.upTo(2*time.Second))
	}
	if late {
		s.idle(ctx, r, r.upTo(2*c.from.maxTTL))
	}
	for failures := 0; ctx.Err() == nil && !s.stranded.Load(); failures++ {
		begin := s.now()
		err := client.reconfigure(c.from, c.to)
		if err == nil {
			break
		}
		if s.judgeConfiguration(client, "reconfigure", begin, err); failures == 2 {
			client.requestRestart()
		}
		sleep(ctx, time.Second)
	}
	if client.closing.Load() { // it has not been given the sets, but may still have a tick to record
		return
	}
	s.deployment.locked(func() {
		client.follows, client.configuredAt = c, s.now()
		s.timeline.end(s.now()+readingInterval, func(f *fault) bool { return f.process == client.process && f.effect == unconfigured })
	})
}

// rollOutEarly gives a client the set after next as soon as c is opened.
func (s *simulation) rollOutEarly(ctx context.Context, r *random, client *client, c *change, next storeSet) {
	for s.idle(ctx, r, time.Second) && !s.stranded.Load() {
		if s.timeline.affected(nil, s.instant(), stageLost) != 0 {
			return // the client could take c for abandoned, and next for a correction of its new set
		}
		if s.deployment.isOpened(c) {
			_ = client.reconfigure(c.to, next) // if this is rejected, the next rollOut repeats it
			return
		}
	}
}

// enforce records that the stores may reject the clients that do not follow c from now on.
func (s *simulation) enforce(c *change) {
	s.deployment.locked(func() {
		for _, client := range s.deployment.clients {
			if !c.required && client.follows != c && !client.stopped {
				s.timeline.add(fault{span: span{s.now(), never}, process: client.process, stores: allStores, effect: unconfigured})
			}
		}
		c.required = true
	})
}

// runCommands takes a change through stages in a new process, and repeats each command until it has
// succeeded. With everyStore, success requires that no store was left behind. It returns false
// if it was too late to abandon the change.
func (s *simulation) runCommands(ctx context.Context, r *random, c *change, everyStore bool, stages ...quorum.ChangeStage) bool {
	p := s.newProcess(r, "operator")
	if stages[0] == quorum.ChangeOld && c.opening && r.oneIn(2) {
		s.breakNetwork(p, c.to.stores&^c.from.stores, netRefuse, 2*time.Second)
	}
	if s.on.sometimes(r, changeSlowOperator, 2) {
		p.latency = 150 * time.Millisecond
	}
	if s.on[changeVeryLate] {
		p.lateLimit *= 10
	}
	d := &s.deployment
	d.locked(func() { d.operators = append(d.operators, p) })
	defer d.locked(func() { d.operators = slices.DeleteFunc(d.operators, func(o *process) bool { return o == p }) })

	for interruptions := 2; len(stages) > 0 && ctx.Err() == nil && !s.stranded.Load(); {
		stage, limit := stages[0], never
		if s.on.sometimes(r, changeInterrupt, 2) && interruptions > 0 {
			limit = r.upTo(pick(r, 10*p.latency, time.Second, c.from.maxTTL+time.Second))
			interruptions--
		}
		begin := s.now()
		report, tooLate := s.runCommand(ctx, p, c, stage, limit)
		if tooLate {
			return false
		}
		// An interrupted command can report the last stage although it has not finished updating an emptied store.
		leftBehind := func(s quorum.ChangeStore) bool { return s.Err != nil || stage == quorum.ChangeDone && s.Stage != stage }
		if !reached(report, stage) || everyStore && slices.ContainsFunc(report.Stores, leftBehind) {
			if reached(report, stage) && slices.ContainsFunc(report.Stores, isForeign) && s.mayReviveEarlierChange(c) {
				s.strand(excuseDelayedStage)
			}
			sleep(ctx, 100*time.Millisecond+r.upTo(2*time.Second))
			continue
		}
		d.locked(func() { c.opened = c.opened || stage >= quorum.ChangeOpened })
		if report.Stage == stage && !s.stranded.Load() { // the command has recorded the stage again
			s.timeline.end(s.now()+readingInterval, func(f *fault) bool { return f.effect == stageLost && f.from < begin })
		}
		if !r.oneIn(8) { // commands are idempotent, so some are repeated
			stages = stages[1:]
		}
		if stage != quorum.ChangeDone && stage != quorum.ChangeOld {
			sleep(ctx, r.upTo(pick(r, 0, time.Second, 4*time.Second)))
		}
	}
	return true
}

func (s *simulation) runCommand(ctx context.Context, p *process, c *change, stage quorum.ChangeStage,
	limit time.Duration) (_ *quorum.ChangeReport, tooLate bool) {
	if p.clock.awaitResume(); stage > quorum.ChangeJoining {
		s.enforce(c)
	}
	from, to, begin := p.newLocker(c.from), p.newLocker(c.to), s.now()
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s.tracef("%v calls Change to %v", p, stage)
	report, err := quorum.Change(bounded, from, to, stage)
	s.tracef("%v called Change to %v: %v, %v", p, stage, report, err)
	if tooLate = stage == quorum.ChangeOld && c.opening && errors.Is(err, quorum.ErrMismatch); tooLate {
		s.excuse(excuseAbandonTooLate)
	} else if errors.Is(err, lockvalue.ErrBlocked) && s.needsRetiredStores(c) {
		s.strand(excuseStageUnrecoverable)
	} else {
		s.judgeChange(bounded, p, c, stage, begin, report, err)
	}
	_, _ = from.Close(ctx), to.Close(ctx) // they hold no locks
	return report, tooLate
}

// needsRetiredStores reports whether the stage of c is lost although some of its old servers are gone. If the
// values must be restored too, the copy waits for those servers.
func (s *simulation) needsRetiredStores(c *change) bool {
	retired := s.timeline.affected(nil, span{never, never}, unreachable)
	return c.from.stores&retired != 0 && s.timeline.affected(nil, s.instant(), stageLost) != 0
}

// explainBlockedCopy returns an excuse if a command has just failed while one store was unavailable and a raise
// had left others incomplete, so that the rest did not cover the set.
func (s *simulation) explainBlockedCopy(p *process, window span) *excuse {
	end := s.instant().since(callLimit)
	down, incomplete := s.timeline.affected(p, end, unavailable), s.timeline.affected(nil, end, raised)
	return excuseInterruptedRaise.when(down != 0 && s.timeline.blocksQuorum(down|incomplete, window))
}

// mayReviveEarlierChange reports whether a delayed request of an abandoned or reversed change can
// have been applied during c.
func (s *simulation) mayReviveEarlierChange(c *change) bool {
	return c.revisits && s.timeline.delayedRequests(s.from(0))
}

func isForeign(s quorum.ChangeStore) bool { return quorum.OutcomeOf(s.Err) == quorum.OutcomeMismatch }

func reached(report *quorum.ChangeReport, stage quorum.ChangeStage) bool {
	return report != nil && (report.Stage == stage || stage != quorum.ChangeOld && report.Stage > stage)
}
