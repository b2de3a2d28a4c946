package schedules

import "time"

const (
	// startupLimit is how long Join waits for the stores. Healthy ones respond before the process
	// reports that it is ready, and unresponsive ones do not keep it from starting.
	startupLimit = 50 * time.Millisecond
	// takeoverLimit is how long the lock of an unfinished tick can be free, because of clock skew or
	// because the standbys pause after an outage.
	takeoverLimit = 15 * time.Second
	// joinLimit ends the search if the stores stay unavailable or the scheduler does not start.
	joinLimit = 5 * time.Minute
	// The pause between two reads grows within these bounds.
	minPause, maxPause = 100 * time.Millisecond, 2 * time.Second
)

// Search is the state of the search for a running tick after one read.
type Search uint8

// The states of a search.
const (
	Finished  Search = iota // no further read is needed
	NotFound                // no machine seems to be running a tick
	Unsettled               // the stores are unavailable, or the scheduler has not started
)

// Join times the reads with which a new process looks for a tick that another machine is running. For
// example, a process that starts at 3:01 must take over if the run of 3:00 crashes at 3:02.
//
// It waits briefly for the first call of poll, and repeats it in the background until takeoverLimit after
// it was last Unsettled. It runs on a timer, so that no goroutine waits between two reads.
func Join(poll func() Search) {
	began, settled := time.Now(), time.Now()
	var read func()
	read = func() {
		switch poll() {
		case Finished:
			return
		case Unsettled:
			settled = time.Now()
		}
		if elapsed := time.Since(began); elapsed < joinLimit && time.Since(settled) < takeoverLimit {
			time.AfterFunc(min(max(elapsed, minPause), maxPause), read) // ends after one read
		}
	}
	done := make(chan struct{})
	go func() { // ends after one read
		defer close(done)
		read()
	}()
	select {
	case <-done:
	case <-time.After(startupLimit):
	}
}
