package quorumsim

import (
	"fmt"
	"sync"
	"time"
)

// stuckAfter is the wall-clock time for which a job may run without blocking.
var stuckAfter = 30 * time.Second

// watch terminates the program if a job loops without blocking, because such a job cannot be
// interrupted. It returns a function that stops the watchdog.
func (r *run) watch() (stop func()) {
	const checks = 3
	done := make(chan struct{})
	var watchdog sync.WaitGroup
	watchdog.Go(func() { // ends with the run
		ticker := time.NewTicker(stuckAfter / checks)
		defer ticker.Stop()
		for seen, same := int64(-1), 0; same < checks; {
			select {
			case <-done:
				return
			case <-ticker.C:
			}
			if turns := r.turns.Load(); turns != seen || r.busy.Load() == 0 {
				seen, same = turns, 0
			} else {
				same++
			}
		}
		panic(fmt.Sprintf("quorumsim: the job of client %d has run for %v without blocking, so simulated time cannot advance. "+
			"Every loop must call Sleep, Acquire, Write or another blocking method of the job; time.Sleep does not count", r.busy.Load()-1, stuckAfter))
	})
	return func() {
		close(done)
		watchdog.Wait()
	}
}
