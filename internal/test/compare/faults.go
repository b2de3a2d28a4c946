package main

import "time"

// restartDelay is the time until a crashed process or a canceled service starts again.
const restartDelay = time.Second

// period is a span of virtual time. The zero value is in the past.
type period struct{ from, until time.Time }

// left returns the rest of the period, or zero if the present is outside it.
func (p period) left() time.Duration {
	if time.Now().Before(p.from) {
		return 0
	}
	return max(time.Until(p.until), 0)
}

// storeFaults returns when a store is down and when it is hung. If only one store fails, it is the
// first, which matters most because it breaks ties.
func (r *run) storeFaults(index int) (down, hung period) {
	restOfRun := period{r.faulty.from, r.end}
	switch {
	case r.fault == allDown:
		down = r.faulty
	case r.fault == allHung:
		hung = r.faulty
	case r.fault == oneDown && index == 0:
		down = restOfRun
	case r.fault == oneHung && index == 0:
		hung = restOfRun
	}
	return down, hung
}

// stallLeft returns how much longer holders cannot finish their work.
func (r *run) stallLeft() time.Duration {
	if r.fault != stall {
		return 0
	}
	return r.faulty.left()
}

// injectFault injects the faults that are events. The others take effect through their periods.
func (r *run) injectFault() {
	time.Sleep(time.Until(r.faulty.from))
	switch r.fault {
	case lostResponse:
		r.loseResponse.Store(true)
	case crash:
		index := int(r.lastHolder.Load())
		victim := r.fleet[index].Load()
		victim.crashed.Store(true)
		victim.exit()
		time.Sleep(restartDelay)
		r.fleet[index].Store(r.newProcess(index))
		victim.close()
	}
}
