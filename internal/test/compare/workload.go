package main

import (
	"fmt"
	"time"
)

type primitive string

const (
	do         primitive = "do"
	try        primitive = "try"
	readWrite  primitive = "rw"
	acquireAll primitive = "acquireall"
	slots      primitive = "slots"
	trySlots   primitive = "tryslots"
	once       primitive = "once"
	flight     primitive = "singleflight"
	elect      primitive = "elect"
	partitions primitive = "partition"
)

var primitives = []primitive{do, try, readWrite, acquireAll, slots, trySlots, once, flight, elect, partitions}

// wakeup is how a waiter learns that it is its turn.
type wakeup string

const (
	linger wakeup = "linger" // the store delays the response, as Redis does
	watch  wakeup = "watch"  // the store sends a notification, as PostgreSQL does
	pooler wakeup = "pooler" // the store finds out that its notifications do not arrive, as behind PgBouncer
)

// giveUp is how the impatient callers of a workload limit their wait.
type giveUp string

const (
	never      giveUp = "never"
	byCancel   giveUp = "cancel"
	byDeadline giveUp = "deadline"
	byWait     giveUp = "wait"
)

type fault string

const (
	noFault      fault = "none"
	oneDown      fault = "one-down"      // one of three stores refuses connections for the rest of the run
	oneHung      fault = "one-hung"      // one of three stores stops responding for the rest of the run
	allDown      fault = "all-down"      // all stores refuse connections for a while
	allHung      fault = "all-hung"      // all stores stop responding for a while
	stall        fault = "stall"         // no holder finishes its work for a while
	lostResponse fault = "lost-response" // one request is applied but gets no response
	crash        fault = "crash"         // the process of the latest holder dies and is replaced
)

// workload is an ordinary use of one primitive.
type workload struct {
	seed      int
	primitive primitive
	size      int  // the number of keys, slots or partitions
	newSlots  bool // each call creates its Slots, which therefore knows nothing about earlier calls

	stores    int
	wakeup    wakeup
	roundTrip time.Duration
	ttl       time.Duration

	processes int
	hold      time.Duration
	load      float64 // the offered fraction of the estimated capacity
	burst     int     // how many calls, or processes of a service, arrive together
	giveUp    giveUp

	fault       fault
	faultLength time.Duration // zero if the fault is instantaneous or permanent
}

// isService reports whether the primitive holds its locks for as long as the process runs.
func (w workload) isService() bool { return w.primitive == elect || w.primitive == partitions }

func (w workload) isSemaphore() bool { return w.primitive == slots || w.primitive == trySlots }

// waits reports whether a call waits for a lock that is held.
func (w workload) waits() bool { return w.primitive != try && w.primitive != trySlots }

func (w workload) isSteady() bool { return w.burst == 1 }

// cycle is a generous estimate of how long one call occupies a lock.
func (w workload) cycle() time.Duration {
	const handoverTrips, multiStepTrips = 3, 8
	if w.primitive == once || w.primitive == acquireAll {
		return w.hold + multiStepTrips*w.roundTrip
	}
	return w.hold + handoverTrips*w.roundTrip
}

// interval is the mean time per call. It is undefined for a service.
func (w workload) interval() time.Duration {
	return time.Duration(float64(w.cycle()) / (w.load * float64(w.size)))
}

func (w workload) callsIn(d time.Duration) int { return int(d / w.interval()) }

// warmUp is the time in which the workload reaches its normal state.
func (w workload) warmUp() time.Duration {
	const serviceWarmUp, calls = 20 * time.Second, 40
	if w.isService() {
		return serviceWarmUp
	}
	return max(calls*w.interval(), 2*w.cycle())
}

// length is the time for which calls arrive. After a fault, it leaves time to observe whether the
// primitive has recovered.
func (w workload) length() time.Duration {
	if w.fault == noFault {
		return 4 * w.warmUp()
	}
	return w.warmUp() + w.faultLength + w.recoveryLimit() + max(w.ttl, w.warmUp(), 2*w.slowWait())
}

// slowWait is a wait that ordinary queuing does not explain.
func (w workload) slowWait() time.Duration {
	const queuedCycles = 10
	burstCycles := 2 * w.burst / w.size
	return time.Duration(queuedCycles+burstCycles) * w.cycle()
}

func (w workload) String() string {
	text := fmt.Sprintf("%s size=%d stores=%d wakeup=%s rtt=%v ttl=%v processes=%d burst=%d",
		w.primitive, w.size, w.stores, w.wakeup, w.roundTrip, w.ttl, w.processes, w.burst)
	if !w.isService() {
		text += fmt.Sprintf(" hold=%v load=%v", w.hold, w.load)
	}
	if w.newSlots {
		text += " new-slots"
	}
	text += fmt.Sprintf(" giveup=%s fault=%s", w.giveUp, w.fault)
	if w.faultLength > 0 {
		text += fmt.Sprint("/", w.faultLength)
	}
	return text
}
