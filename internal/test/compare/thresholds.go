package main

import "time"

// An outcome has collapsed if it is worse than the base's by both a factor and a slack. A smaller change
// may be the price of a simpler design. The slack keeps small numbers from failing a row.
const (
	collapseFactor = 2

	countSlack    = 3
	recoverySlack = 250 * time.Millisecond
)

// compared lists the outcomes that are judged relative to the base.
var compared = []outcome{done, medianWait, tailWait, recovery, requests, idleRequests, held, gaveUp, noQuorum, lost, otherError, shed, moved, repeatedJobs}

// isWorse reports whether an outcome has collapsed.
func isWorse(w workload, name outcome, base, tree float64) bool {
	switch name {
	case done:
		return tree < base/collapseFactor-countSlack
	case requests:
		return tree > collapseFactor*base
	}
	return tree > collapseFactor*base+slack(w, name)
}

func slack(w workload, name outcome) float64 {
	switch name {
	case medianWait, tailWait:
		// An additional round trip is noticeable, unless the work takes far longer.
		return (w.roundTrip/2 + w.hold/20).Seconds()
	case recovery:
		return (w.cycle() + recoverySlack).Seconds()
	case lost, otherError, repeatedJobs:
		return 0 // a single one interrupts or repeats a user's work
	}
	return countSlack
}
