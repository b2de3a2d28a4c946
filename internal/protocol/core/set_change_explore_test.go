package core_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// This file has the events of the search in set_change_search_test.go.

// changeSearch is a breadth-first search of a scope.
type changeSearch struct {
	changeScope
	bugs     core.Bugs
	rules    [2]*core.Rule // of the old and the new set
	hasher   worldHasher
	seen     map[uint64]struct{}
	frontier []searchNode
	parent   *searchStep // leads to the state that is being expanded

	opened, excluded int         // states in which the new set has a quorum, and those that A12 rules out
	violation        *searchStep // leads to the first unsafe state
}

type searchNode struct {
	world *changeWorld
	step  *searchStep
}

// searchStep is the last event on the way to a state.
type searchStep struct {
	previous *searchStep
	event    changeEvent
}

// changeEvent describes an event. subject is the index of a command, a store or a delayed request.
type changeEvent struct {
	what    string
	subject int
	stores  core.Mask
}

// searchChange visits every state of a scope, or stops at the first unsafe one.
func searchChange(scope changeScope, bugs core.Bugs) *changeSearch {
	s := &changeSearch{changeScope: scope, bugs: bugs, seen: map[uint64]struct{}{}}
	s.rules = [2]*core.Rule{s.tabulate(from), s.tabulate(to)}
	s.frontier = []searchNode{{world: s.initial()}}
	for len(s.frontier) > 0 && s.violation == nil {
		node := s.frontier[0]
		s.frontier[0], s.frontier, s.parent = searchNode{}, s.frontier[1:], node.step
		s.expand(node.world, s.visit)
	}
	return s
}

func (s *changeSearch) initial() *changeWorld {
	w := &changeWorld{now: clock.Instant(time.Hour)}
	for i := range s.n() {
		w.stores[i].Store = *model.NewStore(fmt.Sprint(i), "", "1", w.time())
		if s.old.Has(i) {
			w.stores[i].Apply(core.Request{Verb: core.ReadStep, MaxTTL: worldTTL, Set: from}, w.time())
		}
	}
	w.check(s.rules)
	return w
}

func (s *changeSearch) visit(w *changeWorld, e changeEvent) {
	switch w.check(s.rules) {
	case stateExcluded:
		s.excluded++
	case stateUnsafe:
		if s.violation == nil {
			s.violation = &searchStep{s.parent, e}
		}
	case stateSafe:
		sum := s.hasher.sum(w, [2]core.Mask{s.old, s.new})
		if _, seen := s.seen[sum]; !seen {
			s.seen[sum] = struct{}{}
			s.frontier = append(s.frontier, searchNode{w, &searchStep{s.parent, e}})
			s.opened += oneIf(s.rules[1].Met(w.serving(to)))
		}
	}
}

// counterexample replays the events that lead to the violation, and describes the stores after each.
func (s *changeSearch) counterexample() string {
	var events []changeEvent
	for step := s.violation; step != nil; step = step.previous {
		events = append(events, step.event)
	}
	var text strings.Builder
	w := s.initial()
	for _, event := range slices.Backward(events) {
		s.expand(w, func(next *changeWorld, e changeEvent) {
			if e == event {
				w = next
			}
		})
		w.check(s.rules)
		fmt.Fprintf(&text, "\n%-28s %d %04b  %v", event.what, event.subject, event.stores, w)
	}
	return text.String()
}

// visitFunc receives a successor of a state, and the event that leads to it.
type visitFunc func(*changeWorld, changeEvent)

// expand visits the successors of a state.
func (s *changeSearch) expand(w *changeWorld, visit visitFunc) {
	s.startCommands(w, visit)
	idle := true // requests take no time, unless their sender is suspended
	for n, c := range w.commands {
		s.stopCommand(w, n, visit)
		switch work, _ := c.machine.Work(); {
		case c.suspended:
			next, resumed := w.withCommand(n)
			resumed.suspended = false
			visit(next, changeEvent{"resume command", n, 0})
		case len(c.calls) > 0 || work != core.WorkNone || c.machine.Next() <= w.now:
			idle = false
			s.continueCommand(w, n, visit)
		}
	}
	if idle {
		next := *w
		next.tick()
		visit(&next, changeEvent{what: "tick"})
	}
	for n, call := range w.delayed {
		next := *w
		next.delayed = without(w.delayed, n)
		next.stores[call.Store].Apply(call.Req, w.time())
		visit(&next, changeEvent{"deliver delayed request", n, core.Mask(0).With(call.Store)})
	}
	for i := range s.n() {
		s.loseData(w, i, visit)
	}
}

func (s *changeSearch) mayInject(w *changeWorld, fault changeFeatures) bool {
	return s.has(fault) && w.spent.faults < s.faults
}

// startCommands starts each command that the scope and the rules for operators allow.
func (s *changeSearch) startCommands(w *changeWorld, visit visitFunc) {
	running := slices.ContainsFunc(w.commands, func(c *command) bool { return !c.suspended })
	undoing := slices.ContainsFunc(w.commands, func(c *command) bool { return c.kind != commandChange })
	if undoing || running && (w.spent.undone || !s.has(withConcurrency)) {
		return
	}
	if w.spent.runs < s.runs && (!w.spent.undone || len(w.commands) == 0 || s.has(withLeftovers)) {
		next := *w
		if next.spent.runs++; w.spent.undone && !s.has(withLeftovers) {
			next.delayed = nil
		}
		s.start(next, commandChange, visit)
	}
	if w.spent.undone || w.spent.runs == 0 || running {
		return
	}
	next := *w
	next.spent.undone = true
	if s.has(withAbandon) && len(w.commands) == 0 {
		s.start(next, commandAbandon, visit)
	}
	if s.has(withReversal) && s.rules[1].Met(w.serving(to)&^w.serving(joint)) {
		s.start(next, commandReversal, visit)
	}
}

func (s *changeSearch) start(w changeWorld, kind commandKind, visit visitFunc) {
	cfg := core.SetChangeConfig{
		Old: s.rules[0], New: s.rules[1], OldStores: s.old, NewStores: s.new, From: from, Joint: joint, To: to, Until: core.ChangeDone,
		Request: core.Request{MaxTTL: worldTTL}, CallLimit: worldTick, Nonce: uint32(2*w.spent.runs+oneIf(w.spent.undone)) << 16,
		Bugs: s.bugs,
	}
	what := "start change"
	switch kind {
	case commandAbandon:
		what, cfg.Until = "start abandon", core.ChangeOld
	case commandReversal:
		what, cfg.From, cfg.Joint, cfg.To = "start reversal", to, reverseJoint, from
		cfg.Old, cfg.New, cfg.OldStores, cfg.NewStores = cfg.New, cfg.Old, s.new, s.old
	}
	for cutOff := range core.Full(s.n()) {
		if cutOff.Len() <= oneIf(s.has(withOutage)) {
			c := &command{kind: kind, cfg: &cfg, machine: core.NewSetChange(cfg), cutOff: cutOff}
			c.machine.Start(w.now)
			c.calls = c.machine.Calls()
			next := w
			next.commands = append(slices.Clip(w.commands), c)
			visit(&next, changeEvent{what, len(w.commands), cutOff})
		}
	}
}

// withCommand returns a copy of w, and a copy of its nth command that replaces the original there.
func (w *changeWorld) withCommand(n int) (*changeWorld, *command) {
	next, c := *w, *w.commands[n]
	next.commands = slices.Clone(w.commands)
	next.commands[n] = &c
	return &next, &c
}

// stopCommand kills a command after any subset of its current updates has been executed.
func (s *changeSearch) stopCommand(w *changeWorld, n int, visit visitFunc) {
	c := w.commands[n]
	unsent := c.calls[len(c.responses):]
	var updated core.Mask
	for _, call := range unsent {
		if call.Req.Verb == core.Serve && !c.suspended && !c.cutOff.Has(call.Store) {
			updated = updated.With(call.Store)
		}
	}
	for executed := range updated + 1 {
		if executed&^updated != 0 {
			continue
		}
		next := *w
		next.commands = without(w.commands, n)
		for _, call := range unsent {
			if executed.Has(call.Store) {
				next.send(c, call.Store, call.Req)
			}
		}
		visit(&next, changeEvent{"kill command", n, executed})
	}
}

// continueCommand lets a command complete its current task, or injects a fault into the task.
func (s *changeSearch) continueCommand(w *changeWorld, n int, visit visitFunc) {
	visit(w.afterTask(n, 0), changeEvent{"continue command", n, 0})
	c := w.commands[n]
	unsent := c.calls[len(c.responses):]
	for _, call := range unsent {
		if s.mayInject(w, withDelay) && !c.cutOff.Has(call.Store) {
			late := core.Mask(0).With(call.Store)
			next := w.afterTask(n, late)
			if next.spent.faults++; call.Req.Verb == core.Serve { // other requests do not change which sets are served
				next.delayed = append(slices.Clip(w.delayed), call)
			}
			visit(next, changeEvent{"delay request of command", n, late})
		}
	}
	for sent := 0; sent <= len(unsent) && s.mayInject(w, withSuspension); sent++ {
		next, suspended := w.withCommand(n)
		next.spent.faults++
		suspended.suspended = true
		var executed core.Mask
		for _, call := range unsent[:sent] {
			suspended.responses, executed = append(slices.Clip(suspended.responses), next.send(c, call.Store, call.Req)), executed.With(call.Store)
		}
		visit(next, changeEvent{"suspend command", n, executed})
	}
}

// afterTask returns the state after the current task of the nth command. Its calls to the late stores fail
// without being executed.
func (w *changeWorld) afterTask(n int, late core.Mask) *changeWorld {
	next, c := w.withCommand(n)
	c.machine = c.machine.Clone()
	if work, _ := c.machine.Work(); work != core.WorkNone {
		next.work(c)
	} else if len(c.calls) == 0 {
		c.machine.Wake(w.now)
	}
	for k, call := range c.calls {
		a := core.Response{Outcome: core.Unknown}
		if k < len(c.responses) {
			a = c.responses[k]
		} else if !late.Has(call.Store) {
			a = next.send(c, call.Store, call.Req)
		}
		c.machine.OnResponse(w.now, call.Store, call.Seq, a)
	}
	if c.calls, c.responses = c.machine.Calls(), nil; c.machine.Settled() {
		next.commands = without(next.commands, n)
	}
	return next
}

// loseData erases a store, or lets a client of any set be the first to use an erased store. A store that is
// a quorum by itself keeps its data, as assumption A12 requires.
func (s *changeSearch) loseData(w *changeWorld, store int, visit visitFunc) {
	alone := core.Mask(0).With(store)
	if w.stores[store].Record.Standing != model.Missing {
		if s.mayInject(w, withLoss) && !s.rules[0].Met(alone) && !s.rules[1].Met(alone) {
			next := *w
			next.spent.faults++
			next.stores[store].Forget(fmt.Sprint("after fault ", next.spent.faults))
			next.stores[store].retired = 0
			visit(&next, changeEvent{"lose data", store, alone})
		}
		return
	}
	for n, set := range []uint64{from, to, joint} {
		if s.members(set).Has(store) {
			next := *w
			next.stores[store].Apply(core.Request{Verb: core.ReadStep, MaxTTL: worldTTL, Set: set}, w.time())
			if set != joint {
				next.sides[n].revived |= alone
			}
			visit(&next, changeEvent{[]string{"old client binds", "new client binds", "joint client binds"}[n], store, alone})
		}
	}
}
