package main

import (
	"sync"
	"time"
)

type callRecord struct {
	began     time.Time
	wait      time.Duration // until the grant, or until the call returned without one
	result    outcome
	impatient bool
}

// recorder turns the calls or terms of a trial into outcomes.
type recorder struct {
	workload
	start, faultEnd, end time.Time
	due                  time.Time // when the primitive must be back to normal

	mu          sync.Mutex
	counts      outcomes
	waits       []float64
	lastSuccess time.Time
	lastTrouble time.Time
	vacantSince map[string]time.Time

	// The calls, or the seconds of ownership, from due on.
	lateExpected, lateAbnormal float64
}

func newRecorder(w workload, faultEnd, end time.Time) *recorder {
	return &recorder{
		workload: w, start: time.Now(), faultEnd: faultEnd, end: end, due: faultEnd.Add(w.recoveryLimit()),
		counts: outcomes{}, lastTrouble: faultEnd, vacantSince: map[string]time.Time{},
	}
}

func (r *recorder) add(name outcome, amount float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[name] += amount
}

func (r *recorder) addCall(c callRecord) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[c.result]++
	if c.result == done {
		r.lastSuccess = later(r.lastSuccess, c.began.Add(c.wait))
	}
	// Omitting unfinished calls would reward starvation.
	if c.result == done || c.result == unfinished {
		r.waits = append(r.waits, c.wait.Seconds())
	}
	isLate := c.began.After(r.due)
	if isLate {
		r.lateExpected++
	}
	if !r.isNormal(c) {
		r.lastTrouble = later(r.lastTrouble, c.began)
		if isLate {
			r.lateAbnormal++
		}
	}
}

// isNormal reports whether a call could have ended like this without a fault.
func (r *recorder) isNormal(c callRecord) bool {
	if c.wait > r.slowWait() {
		return false
	}
	switch c.result {
	case done, unfinished:
		return true
	case held:
		// A rejection is ordinary contention while other calls succeed.
		return c.impatient || c.began.Sub(r.lastSuccess) < r.slowWait()
	case gaveUp, noQuorum:
		return c.impatient // it may have given up before the stores responded
	}
	return false
}

// addTerm must be called in chronological order for each name.
func (r *recorder) addTerm(name string, term period) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[done] += term.until.Sub(term.from).Seconds()
	r.addVacancy(period{later(r.start, r.vacantSince[name]), term.from})
	r.vacantSince[name] = term.until
}

func (r *recorder) addVacancy(p period) {
	if !p.until.After(p.from) {
		return
	}
	r.waits = append(r.waits, p.until.Sub(p.from).Seconds())
	r.lastTrouble = later(r.lastTrouble, p.until)
	r.lateAbnormal += max(p.until.Sub(later(p.from, r.due)), 0).Seconds()
}

// endService accounts for the names that have no owner at the end, or never had one.
func (r *recorder) endService() {
	for _, since := range r.vacantSince {
		r.addVacancy(period{since, r.end})
	}
	for range r.size - len(r.vacantSince) {
		r.addVacancy(period{r.start, r.end})
	}
	r.lateExpected = float64(r.size) * r.end.Sub(r.due).Seconds()
}

// summary ends the recording. Its arguments are the numbers of requests during and after the workload.
func (r *recorder) summary(busy, idle int64) outcomes {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isService() {
		r.endService()
	}
	o := r.counts
	o[medianWait], o[tailWait] = percentile(r.waits, 50), percentile(r.waits, 99)
	o[requests], o[idleRequests] = float64(busy)/max(o[done], 1), float64(idle)
	if r.fault != noFault {
		o[recovery] = r.lastTrouble.Sub(r.faultEnd).Seconds()
		o[abnormal] = r.lateAbnormal / max(r.lateExpected, 1)
	}
	return o
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
