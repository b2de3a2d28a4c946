package driver

import (
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/engine/alarm"
)

// idleTimeout is how long a worker waits for another job before it ends.
const idleTimeout = time.Second

// Pool runs a Locker's jobs, such as calls to stores, on reusable goroutines. A new goroutine for each call would have to
// grow its stack each time. Jobs never queue: if all workers are busy, a new one starts. A hung store may thus occupy a
// hundred workers without delaying another job, and they end a second after their calls have returned.
type Pool struct {
	mu     sync.Mutex
	limits map[*alarm.Alarm]struct{} // of the workers, and of the calls within nested sets
	idle   []*worker                 // used in LIFO order, so that surplus workers time out
	timer  *time.Timer               // ends idle workers; nil until one has been idle
	timing bool                      // the timer is running
	closed bool
}

// worker is one goroutine of a Pool.
type worker struct {
	limit alarm.Alarm
	next  chan job // holds one job; closed to end the worker
	since time.Time
}

func (p *Pool) run(j job) {
	p.mu.Lock()
	last := len(p.idle) - 1
	if last < 0 {
		p.mu.Unlock()
		go p.work(j) // ends after a second without work, or after Close once its last call returns
		return
	}
	w := p.idle[last]
	p.idle[last], p.idle = nil, p.idle[:last]
	p.mu.Unlock()
	w.next <- j // never blocks: only one goroutine can take w off the idle list
}

func (p *Pool) work(j job) {
	w := &worker{next: make(chan job, 1)}
	defer w.limit.Close()
	p.track(&w.limit)
	defer p.untrack(&w.limit)
	for more := true; more; j, more = <-w.next {
		j.run(&w.limit)
		if !p.becameIdle(w) {
			return
		}
	}
}

// track makes ExpireCalls apply to the calls that limit bounds.
func (p *Pool) track(limit *alarm.Alarm) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.limits == nil {
		p.limits = map[*alarm.Alarm]struct{}{}
	}
	p.limits[limit] = struct{}{}
}

func (p *Pool) untrack(limit *alarm.Alarm) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.limits, limit)
}

// becameIdle adds a worker to the idle list. It reports false when the pool is closed.
func (p *Pool) becameIdle(w *worker) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	w.since = time.Now()
	p.idle = append(p.idle, w)
	switch {
	case p.timing: // endIdle restarts the timer for this worker
	case p.timer == nil:
		p.timer = time.AfterFunc(idleTimeout, p.endIdle) // ends immediately; Close stops the timer
	default:
		p.timer.Reset(idleTimeout)
	}
	p.timing = true
	return true
}

// endIdle ends the workers that have been idle for idleTimeout. They are at the front of
// the list.
func (p *Pool) endIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	n, now := 0, time.Now()
	for ; n < len(p.idle) && now.Sub(p.idle[n].since) >= idleTimeout; n++ {
		close(p.idle[n].next)
	}
	p.idle = slices.Delete(p.idle, 0, n)
	p.timing = len(p.idle) > 0
	if p.timing {
		p.timer.Reset(p.idle[0].since.Add(idleTimeout).Sub(now))
	}
}

// ExpireCalls makes the calls in flight time out now.
func (p *Pool) ExpireCalls() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for limit := range p.limits {
		limit.Expire()
	}
}

// Close ends idle workers now, and busy ones after their job.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, w := range p.idle {
		close(w.next)
	}
	p.idle = nil
	if p.timer != nil {
		p.timer.Stop()
	}
}
