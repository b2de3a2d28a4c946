package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Tell describes the run, with one event per line.
func (s *Scenario) Tell(r *Report) string {
	t := narrator{s: s, r: r, held: map[int]bool{}}
	for i := range r.Trace.Events {
		if line := t.line(&r.Trace.Events[i]); line != "" {
			at := r.Trace.Events[i].At
			fmt.Fprintf(&t.b, "%9.3fs  %s\n", at.Seconds(), line)
		}
	}
	return t.b.String()
}

type narrator struct {
	s *Scenario
	r *Report
	b strings.Builder

	held map[int]bool // leases that were acquired
}

func (t *narrator) clientName(e *Event) string {
	if e.Client < 0 {
		return "?"
	}
	return t.s.Clients[e.Client]
}

func (t *narrator) shows(what string) bool { return slices.Contains(t.s.Show, what) }

func (t *narrator) line(e *Event) string {
	name := t.clientName(e)
	switch e.What {
	case Asks:
		if e.Mode == core.Shared {
			return name + " requests a shared lock"
		}
		return name + " requests the lock"
	case Acquires:
		t.held[e.Lease] = true
		return fmt.Sprintf("%s ACQUIRES the lock, token %s, until %.3fs", name, Token(e.Token), e.Until.Seconds())
	case Promotes:
		return fmt.Sprintf("%s is PROMOTED to a writer, token %s, until %.3fs", name, Token(e.Token), e.Until.Seconds())
	case Demotes:
		return name + " is DEMOTED to a reader, token " + Token(e.Token)
	case Stays:
		return name + " cannot change its mode: " + failureNames[e.Failure]
	case Renews:
		if t.shows("renewals") {
			return fmt.Sprintf("%s renews until %.3fs", name, e.Until.Seconds())
		}
	case Misses:
		if t.shows("renewals") {
			return name + " cannot reach a quorum to renew; its lease is still valid"
		}
	case Retries:
		if t.shows("retries") {
			return name + " fails an attempt (" + failureNames[e.Failure] + ") and will retry"
		}
	case Fails:
		return name + " gives up: " + failureNames[e.Failure]
	case Loses:
		return name + " loses the lock: " + reasonNames[e.Reason]
	case GivesBack:
		return name + " releases the lock"
	case Writes:
		return name + " writes, token " + Token(e.Token)
	case WriteDone:
		if e.Fenced {
			return "the fence accepts the write from " + name
		}
	case WriteFails:
		return "the fence REJECTS the write from " + name
	case FaultOn:
		return "FAULT " + t.fault(e.Fault)
	case FaultOff:
		if f := &t.s.Config.Plan.Faults[e.Fault]; f.For > 0 {
			return "fault ends: " + f.Kind.String() + t.faultTargets(f)
		}
	case Refills:
		return "store " + StoreName(e.Store) + " leaves quarantine, recovered by " + name
	case Closes:
		return name + " closes its locker"
	case Hears:
		if t.shows("wakes") && (e.Wake == core.WakeTurn || e.Wake == core.WakeNext || e.Wake == core.WakeChanged && !t.s.Config.Queues) {
			return fmt.Sprintf("%s is notified by %s: %s", name, StoreName(e.Store), WakeName(e.Wake))
		}
	case Breaks:
		return "VIOLATION " + t.r.Violations[e.Violation].Checker.String() + ": " + t.violation(e)
	default:
		return t.message(e, name)
	}
	return ""
}

func (t *narrator) violation(e *Event) string {
	text := t.r.Violations[e.Violation].Text
	for i, name := range t.s.Clients {
		text = strings.ReplaceAll(text, fmt.Sprintf("client %d", i), name)
	}
	return text
}

// message describes a message, if the scenario shows messages.
func (t *narrator) message(e *Event, name string) string {
	vote := e.What == Carried && e.Verb == core.Acquire && e.Outcome == core.Granted
	if !t.shows("messages") && !(t.shows("votes") && vote) || e.Verb == core.ReadStep {
		return ""
	}
	if e.Verb == core.Extend && e.Token == e.Floor && t.held[e.Lease] && !t.shows("renewals") {
		return ""
	}
	if e.Key > 0 {
		name += " (key " + fmt.Sprint(e.Key) + ")"
	}
	verb := e.Verb.String()
	if e.Kind != core.New {
		verb = e.Kind.String()
	}
	if e.Wait.Queued() {
		verb = e.Wait.String()
	}
	switch e.What {
	case Carried:
		if e.Verb > core.Release {
			return fmt.Sprintf("%s: %s from %s: %v", StoreName(e.Store), verb, name, e.Outcome)
		}
		text := fmt.Sprintf("%s: %s %s/%d", StoreName(e.Store), verb, name, e.Attempt)
		if e.Floor > 0 {
			text += " floor " + Token(e.Floor)
		}
		text += ": " + e.Outcome.String()
		if e.Outcome == core.Granted && e.Token > 0 {
			text += " " + Token(e.Token)
		}
		return text
	case Lost:
		if e.Lease > 0 || !e.Response {
			return fmt.Sprintf("message lost between %s and %s", name, StoreName(e.Store))
		}
	case TimedOut:
		return fmt.Sprintf("%s times out waiting for %s", name, StoreName(e.Store))
	}
	return ""
}

var failureNames = [...]string{"", "held by another client", "quorum unavailable", "configuration mismatch", "acquisition outlived the TTL", "canceled"}

func (t *narrator) faultTargets(f *Fault) string {
	text := ""
	for _, c := range f.Clients {
		text += " " + t.s.Clients[c]
	}
	if f.Stores != 0 {
		text += " " + letters(f.Stores)
	}
	return text
}

func (t *narrator) fault(i int) string {
	f := &t.s.Config.Plan.Faults[i]
	text := f.Kind.String() + t.faultTargets(f)
	if f.Amount != 0 {
		text += " by " + f.Amount.String()
	}
	if f.Rate != 0 {
		text += fmt.Sprintf(" by %g %%", float64(f.Rate)/10_000)
	}
	if f.For > 0 {
		text += " for " + f.For.String()
	}
	return text
}
