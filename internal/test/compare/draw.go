package main

import (
	"math/rand/v2"
	"slices"
	"time"
)

const (
	ms       = time.Millisecond
	shortTTL = 2 * time.Second

	// These limits bound the CPU time of a row.
	maxCalls    = 1200
	maxRenewals = 2400
	maxSearch   = 1000 // the stores times the slots times the processes of a semaphore
	maxPolling  = 24   // the calls of a burst behind a pooler

	// minBacklog is the number of calls that must arrive during the fault of a backlog scenario.
	minBacklog = 100
)

// rotation gives the semaphore three times the rows, because its waiting depends most on the workload.
var rotation = append(slices.Clone(primitives), slots, slots)

// Each scenario modifies a workload that has steady arrivals, patient callers and no fault.
var scenarios = []func(*workload, *rand.Rand){
	func(*workload, *rand.Rand) {},
	withBursts,
	withCancellations,
	withShortTTL,
	withFault(oneDown, crash),
	withFault(oneHung),
	withFault(lostResponse),
	withFault(allDown, allHung),
	withBacklog,
}

// defaultRows covers each pair of a primitive and a scenario equally often.
var defaultRows = 3 * len(rotation) * len(scenarios)

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// draw returns the workload of a seed. Any change to this file can give a seed another workload.
func draw(seed int) workload {
	r := rand.New(rand.NewPCG(uint64(seed), 0))
	scenario := scenarios[seed/len(rotation)%len(scenarios)]
	for {
		w := drawSteady(rotation[seed%len(rotation)], r)
		w.seed = seed
		scenario(&w, r)
		if w.isAffordable() {
			return w
		}
	}
}

func drawSteady(p primitive, r *rand.Rand) workload {
	w := workload{
		primitive: p,
		size:      1,
		stores:    pick(r, 1, 3),
		wakeup:    pick(r, linger, linger, watch, watch, pooler),
		roundTrip: pick(r, ms/2, 2*ms, 10*ms, 40*ms, 100*ms),
		ttl:       pick[time.Duration](r, 2, 5, 15, 15, 60) * time.Second,
		processes: pick(r, 2, 4, 8),
		burst:     1,
		giveUp:    never,
		fault:     noFault,
	}
	if !w.isService() {
		w.processes = pick(r, 1, 2, 4, 8, 24)
		w.hold = pick(r, ms, 10*ms, 100*ms, time.Second, 10*time.Second)
		w.load = pick(r, 0.2, halfLoad, 0.8)
	}
	switch p {
	case do, try:
		w.size = pick(r, 1, 1, 8)
	case slots, trySlots:
		w.size = pick(r, 2, 4, 16, 64)
		w.newSlots = pick(r, false, false, false, true)
	case partitions:
		w.size = pick(r, 2, 4, 16, 64)
	}
	return w
}

func withBursts(w *workload, r *rand.Rand) {
	if w.isService() {
		w.burst = w.processes
		return
	}
	w.burst = w.size + pick(r, 8, 44, 96)
	w.processes = pick(r, w.processes, w.processes, w.burst)
}

func withCancellations(w *workload, r *rand.Rand) {
	switch {
	case w.isService():
		w.giveUp = byCancel
	case w.waits() && w.primitive != flight:
		w.giveUp = pick(r, byCancel, byDeadline, byWait)
	default:
		w.giveUp = pick(r, byCancel, byDeadline)
	}
}

func withShortTTL(w *workload, r *rand.Rand) { w.ttl = pick(r, shortTTL/2, shortTTL) }

func withFault(faults ...fault) func(*workload, *rand.Rand) {
	return func(w *workload, r *rand.Rand) {
		w.fault = pick(r, faults...)
		w.load = min(w.load, halfLoad)
		switch w.fault {
		case oneDown, oneHung:
			w.stores = 3
		case allDown, allHung:
			w.faultLength = w.ttl * pick[time.Duration](r, 10, 30, 50, 120) / 100
		case lostResponse:
			w.ttl = pick(r, w.ttl, shortTTL) // a short TTL leaves the least time for a retry
		}
		if !w.isService() && pick(r, false, false, false, true) {
			withCancellations(w, r)
		}
	}
}

// withBacklog interrupts a busy primitive for long enough that many calls pile up. Independent
// choices would rarely yield such a workload within maxCalls.
func withBacklog(w *workload, r *rand.Rand) {
	if w.isService() {
		withFault(crash)(w, r) // a service has no calls, but its successor must take over
		return
	}
	w.fault = pick(r, stall, stall, allDown, allHung)
	w.ttl = pick[time.Duration](r, 3, 5) * time.Second
	w.faultLength = pick[time.Duration](r, 2, 3, 4) * time.Second
	w.load = halfLoad
	roundTrips := []time.Duration{ms / 2, 2 * ms, 10 * ms}
	if w.isSemaphore() {
		// With a distant store, the slots turn over faster than a single queue can admit callers.
		roundTrips = []time.Duration{20 * ms, 40 * ms}
		w.size = pick(r, 8, 16, 32)
		w.stores, w.wakeup = 1, pick(r, linger, watch) // more stores or polling take too much CPU time
	}
	for {
		w.roundTrip = pick(r, roundTrips...)
		w.hold = pick(r, 5*ms, 10*ms, 50*ms, 100*ms, 200*ms)
		if w.callsIn(w.faultLength) >= minBacklog {
			return
		}
	}
}

func (w workload) isAffordable() bool {
	const renewalsPerTTL = 3
	switch {
	case renewalsPerTTL*w.size*int(w.length()/w.ttl) > maxRenewals:
		return false
	case w.isSemaphore() && w.stores*w.size*w.processes > maxSearch:
		return false
	case w.wakeup == pooler && w.burst > maxPolling:
		return false
	}
	return w.isService() || w.callsIn(w.length()) <= maxCalls
}
