package simpage

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// bar is an interval: a vote in a store, or a period in which a client waits for or holds a lock.
type bar struct {
	client, lease, key int
	shared             bool
	from, to           time.Duration
	token              int64
	open               bool
	row                int // within its lane
}

// End returns the end of a trace, which is after Config.Duration if the run continued without faults.
func End(t *sim.Trace) time.Duration {
	if len(t.Events) == 0 {
		return t.Config.Duration
	}
	return max(t.Config.Duration, t.Events[len(t.Events)-1].At)
}

// leaseBars returns the periods in which each client believed that it held the lock, and those in
// which it waited.
func leaseBars(t *sim.Trace) (held, waits [][]bar) {
	held, waits = make([][]bar, t.Config.Clients), make([][]bar, t.Config.Clients)
	find := func(bars [][]bar, e *sim.Event) *bar {
		for i := len(bars[e.Client]) - 1; i >= 0; i-- {
			if b := &bars[e.Client][i]; b.lease == e.Lease && b.open {
				return b
			}
		}
		return &bar{}
	}
	for i := range t.Events {
		e := &t.Events[i]
		switch e.What {
		case sim.Asks:
			waits[e.Client] = append(waits[e.Client], bar{client: e.Client, lease: e.Lease, key: e.Key, from: e.At, to: End(t), open: true})
		case sim.Acquires:
			end(find(waits, e), e.At)
			held[e.Client] = append(held[e.Client], bar{client: e.Client, lease: e.Lease, key: e.Key,
				shared: e.Mode == core.Shared, from: e.At, to: e.Until, token: e.Token, open: true})
		case sim.Promotes, sim.Demotes:
			end(find(held, e), e.At)
			held[e.Client] = append(held[e.Client], bar{client: e.Client, lease: e.Lease, key: e.Key,
				shared: e.Mode == core.Shared, from: e.At, to: e.Until, token: e.Token, open: true})
		case sim.Fails:
			end(find(waits, e), e.At)
		case sim.Renews, sim.Reckons:
			find(held, e).to = e.Until
		case sim.GivesBack, sim.Loses:
			end(find(held, e), e.At)
		case sim.FaultOn:
			if f := &t.Plan.Faults[e.Fault]; f.Kind == sim.Kill {
				for c := range held {
					if affectsClient(f, c) {
						endAll(held[c], e.At)
						endAll(waits[c], e.At)
					}
				}
			}
		}
	}
	return held, waits
}

func end(b *bar, at time.Duration) { b.to, b.open = min(b.to, at), false }

func endAll(bars []bar, at time.Duration) {
	for i := range bars {
		if bars[i].open {
			end(&bars[i], at)
		}
	}
}

// affectsClient reports whether a fault affects client c.
func affectsClient(f *sim.Fault, c int) bool {
	return f.Clients == nil || slices.Contains(f.Clients, c)
}

// conflicts returns the periods with conflicting holders, sorted by key and time.
func conflicts(held [][]bar) []bar {
	var out []bar
	for c := range held {
		for _, other := range held[:c] {
			for _, a := range held[c] {
				for _, b := range other {
					from, to := max(a.from, b.from), min(a.to, b.to)
					bothShared := a.shared && b.shared
					if a.key == b.key && !bothShared && from < to {
						out = append(out, bar{key: a.key, from: from, to: to})
					}
				}
			}
		}
	}
	slices.SortFunc(out, func(a, b bar) int { return cmp.Or(a.key-b.key, cmp.Compare(a.from, b.from)) })
	merged := out[:0]
	for _, b := range out {
		if n := len(merged); n > 0 && merged[n-1].key == b.key && b.from <= merged[n-1].to {
			merged[n-1].to = max(merged[n-1].to, b.to)
			continue
		}
		merged = append(merged, b)
	}
	return merged
}

// votes returns the votes that each store kept. The trace gives the end of a vote when it
// is granted; later faults of the store's clock move it.
func votes(t *sim.Trace) [][]bar {
	out := make([][]bar, t.Config.Stores)
	rates := make([]float64, t.Config.Stores)
	for i := range rates {
		rates[i] = 1
	}
	for i := range t.Events {
		e := &t.Events[i]
		switch e.What {
		case sim.Carried:
			out[e.Store] = applyRequest(out[e.Store], e)
		case sim.FaultOn, sim.FaultOff:
			f := &t.Plan.Faults[e.Fault]
			for s := range out {
				if f.Stores.Has(s) {
					adjustVoteExpiry(out[s], f, e, &rates[s])
				}
			}
		}
	}
	for s := range out {
		for i := range out[s] {
			out[s][i].to = min(out[s][i].to, End(t))
		}
	}
	return out
}

// applyRequest applies a request to the votes of its store.
func applyRequest(votes []bar, e *sim.Event) []bar {
	if e.Outcome != core.Granted {
		return votes
	}
	for i := range votes {
		b := &votes[i]
		if !b.open || b.key != e.Key || b.to <= e.At {
			continue
		}
		switch {
		case b.lease != e.Lease:
			if e.Verb == core.Acquire && (e.Mode == core.Exclusive || !b.shared) {
				end(b, e.At)
			}
		case e.Verb == core.Release:
			end(b, e.At)
		case e.Verb == core.Extend:
			b.to, b.token = max(b.to, e.Until), e.Token
			return votes
		case e.Verb == core.Acquire:
			end(b, e.At)
		}
	}
	if e.Verb == core.Acquire {
		votes = append(votes, bar{client: e.Client, lease: e.Lease, key: e.Key, shared: e.Mode == core.Shared,
			from: e.At, to: e.Until, token: e.Token, open: true})
	}
	return votes
}

// adjustVoteExpiry adjusts the expiry of a store's votes when a fault starts or ends.
func adjustVoteExpiry(votes []bar, f *sim.Fault, e *sim.Event, rate *float64) {
	on := e.What == sim.FaultOn
	for i := range votes {
		b := &votes[i]
		if !b.open || b.to <= e.At {
			continue
		}
		switch left := b.to - e.At; {
		case f.Kind == sim.ClockStep && on:
			b.to = e.At + max(left-f.Amount, 0)
		case f.Kind == sim.ClockRate:
			b.to = e.At + time.Duration(float64(left)**rate/adjustedRate(*rate, f, on))
		case f.Kind == sim.ClockFreeze && on:
			b.to += f.For
		case deletesVotes(f.Kind) && on:
			end(b, e.At)
		case f.Kind == sim.RollBack && on && b.from > e.At-f.Amount:
			end(b, e.At)
		}
	}
	if f.Kind == sim.ClockRate {
		*rate = adjustedRate(*rate, f, on)
	}
}

func adjustedRate(rate float64, f *sim.Fault, on bool) float64 {
	if on {
		return rate + float64(f.Rate)/1e6
	}
	return rate - float64(f.Rate)/1e6
}
