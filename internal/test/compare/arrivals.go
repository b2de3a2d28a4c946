package main

import (
	"fmt"
	"math/rand/v2"
	"time"
)

const (
	impatientShare = 1.0 / 3
	readerShare    = 0.8
	groupKeys      = 5 // from which AcquireAll takes two
	callsPerJob    = 4 // of Once and singleflight

	// A call that arrives while maxPending are in progress fails, as in a server that sheds load. That
	// bounds the cost of a collapse, and exact replay limits maps of pointers to about 900 entries.
	maxPending = 500
)

// generateCalls starts calls until the run ends. It never waits for a call, because callers that wait
// for each other reduce the load on a slow primitive and so hide a collapse.
func (r *run) generateCalls(random *rand.Rand) {
	for number := 0; r.ctx.Err() == nil; sleep(r.ctx, r.nextArrival(random)) {
		first := random.IntN(r.processes)
		for i := range r.burst {
			c := r.drawCall(number, random)
			c.process = r.fleet[(first+i)%r.processes].Load()
			r.running.Go(c.execute)
			number++
		}
	}
}

func (r *run) nextArrival(random *rand.Rand) time.Duration {
	if r.isSteady() {
		return time.Duration(random.ExpFloat64() * float64(r.interval()))
	}
	return time.Duration(r.burst) * r.interval()
}

func (r *run) drawCall(number int, random *rand.Rand) *call {
	c := &call{
		claim:    exclusive(fmt.Sprint(random.IntN(r.size))),
		job:      fmt.Sprintf("%04d", number/callsPerJob),
		workTime: between(random, r.hold*9/10, r.hold*11/10),
		giveUp:   never,
	}
	switch r.primitive {
	case readWrite:
		c.claim.shared = random.Float64() < readerShare
	case acquireAll:
		keys := random.Perm(groupKeys)
		c.claim = exclusive(fmt.Sprint(keys[0]), fmt.Sprint(keys[1]))
	case slots, trySlots:
		c.claim = claim{keys: []string{semaphoreKey}, limit: r.size}
	}
	if random.Float64() < impatientShare {
		c.giveUp = r.giveUp
		inFlight, inQueue := 2*r.roundTrip, 3*r.cycle()
		c.patience = between(random, r.roundTrip/10, pick(random, inFlight, inQueue))
	}
	return c
}
