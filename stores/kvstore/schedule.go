package kvstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/engine/hint"
)

// kind classifies jobs.
type kind int

const (
	holding    kind = iota // renewals and releases
	acquiring              // acquisitions
	waiting                // polls, and requests that only keep a place in a lock's queue
	supporting             // values, inspections, the record, listings and the cleanup
	kinds
)

// lane returns the kind as which k competes for turns. The lanes share the turns equally, so none can
// starve another. Polls get no lane of their own, because every new lease starts with one, which would
// halve the rate of a burst of acquisitions.
func (k kind) lane() kind {
	if k == waiting {
		return acquiring
	}
	return k
}

const (
	// Jobs other than holders have at most maxTurns turns, which bounds the driver's connections.
	// Holders may use as many again, so that slow acquisitions cannot delay a renewal.
	maxTurns = 16
	// A job that has waited long starts only if it still has time for this many average turns.
	turnsNeeded = 3
	// A holder waits at most this long for a backoff, or for its group's running turn, which may be hung.
	holderPatience = 250 * time.Millisecond
)

var errClosed = errors.New("the store is closed")

// scheduler decides when a client uses its driver. Suppose that a process holds 100 locks, and then starts 5,000
// acquisitions. If all of them reached the driver at once, the renewals would wait behind them, and the locks would
// expire. The scheduler therefore limits the requests in flight, and reserves half of them for holders.
//
// Every request to the driver is part of a turn, in which one job, or all waiting jobs of one group, send their
// requests one after the other. These turns are unrelated to those of a lock's queue. The zero value is ready to use.
type scheduler struct {
	mu      sync.Mutex
	queue   []*job // in the order of arrival
	running []*turn
	peak    int           // the most turns that have run at the same time
	average time.Duration // of a turn
	latest  time.Duration // of the turn that ended last
	drained chan struct{} // set by close, and closed when no turn is running

	backoff backoff
	pool    Pool // nil if the driver is not one
}

// group identifies jobs that can share a turn. A group has one turn at a time, so that a client's
// writes do not conflict with each other, unless a holder runs out of patience.
type group struct {
	key   string
	write bool
	reads *hint.Caller // instead of a key: the shared reads of this caller
}

func (g group) sharesTurns() bool { return g.key != "" || g.reads != nil }

// job is one caller's need for the driver.
type job struct {
	ctx   context.Context
	kind  kind
	group group
	call  *call       // nil unless the job is a request to the model
	read  *sharedRead // nil unless the job is one
	sharing
	// run executes the jobs of a turn, and returns the error that ended it. It must return when ctx is done.
	run func(ctx context.Context, jobs []*job) error

	ready     time.Time     // the job waits for a turn from this time on
	impatient time.Time     // a holder then stops waiting for the running turn of its group
	admitted  chan struct{} // closed when turn or rejected is set
	turn      *turn
	rejected  error
}

// turn is the permission to use the driver.
type turn struct {
	kind    kind // of the job that obtained the turn
	jobs    []*job
	ctx     context.Context
	cancel  context.CancelFunc
	began   time.Time
	waiting int           // callers that have not given up; guarded by scheduler.mu
	done    chan struct{} // closed when a shared turn has ended
}

// progress is how far a job got before its caller stopped waiting.
type progress int

const (
	unsent    progress = iota // nothing was or will be sent
	abandoned                 // a shared turn may still be using the job
	finished
)

// do calls f in a turn of its own.
func (s *scheduler) do(ctx context.Context, k kind, f func(context.Context) error) error {
	_, err := s.submit(&job{ctx: ctx, kind: k, run: func(ctx context.Context, _ []*job) error { return f(ctx) }})
	return err
}

// submit waits for the job's turn and for its end. A job that has a turn to itself runs on the caller's
// goroutine. The error of a shared turn is not returned, because each of its jobs has its own result.
func (s *scheduler) submit(j *job) (progress, error) {
	t, err := s.await(j)
	if err != nil {
		return unsent, err
	}
	if len(t.jobs) == 1 {
		return finished, s.execute(t)
	}
	select {
	case <-t.done:
		return finished, nil
	case <-j.ctx.Done():
	}
	s.mu.Lock()
	t.waiting--
	last := t.waiting == 0
	s.mu.Unlock()
	if !last {
		return abandoned, j.ctx.Err()
	}
	if deadline, ok := t.ctx.Deadline(); !ok || time.Now().Before(deadline) { // otherwise the driver should see a timeout
		t.cancel()
	}
	<-t.done
	return finished, nil
}

// await queues a job and returns its turn.
func (s *scheduler) await(j *job) (*turn, error) {
	if err := j.ctx.Err(); err != nil {
		return nil, err
	}
	if due := s.enqueue(j); due > 0 {
		defer s.dispatchAfter(due).Stop()
	}
	select {
	case <-j.admitted:
	case <-j.ctx.Done():
		s.mu.Lock()
		if i := slices.Index(s.queue, j); i >= 0 {
			s.queue, j.rejected = slices.Delete(s.queue, i, i+1), s.explain(j)
		}
		s.mu.Unlock()
	}
	return j.turn, j.rejected
}

// dispatchAfter starts the jobs that are waiting only for d to pass.
func (s *scheduler) dispatchAfter(d time.Duration) *time.Timer {
	return time.AfterFunc(d, func() { // exits without blocking
		s.mu.Lock()
		defer s.mu.Unlock()
		s.dispatch()
	})
}

// enqueue adds a job. Unless it was admitted, due is the time after which it may start even if no turn
// has ended.
func (s *scheduler) enqueue(j *job) (due time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	switch j.kind {
	case holding:
		due = partOfTimeLeft(j.ctx, 4, holderPatience)
		j.ready, j.impatient = now, now.Add(due)
		if s.backoff.resume.After(j.impatient) { // the throttling is so severe that a quick retry would fail too
			j.ready = j.impatient
		}
	case waiting: // a waiter tries again if it times out
		due = max(s.backoff.resume.Sub(now), 0)
		if j.read != nil && j.read.gathers {
			due = max(due, gatherTime)
		}
		j.ready = now.Add(due)
	default: // the job keeps half of its time, so that the backoff does not fail it
		due = partOfTimeLeft(j.ctx, 2, max(s.backoff.resume.Sub(now), 0))
		j.ready = now.Add(due)
	}
	j.admitted = make(chan struct{})
	s.queue = append(s.queue, j)
	s.dispatch()
	if j.turn != nil {
		return 0
	}
	return due
}

// explain returns the error of a job that got no turn. s.mu must be held.
func (s *scheduler) explain(j *job) error {
	switch {
	case s.drained != nil:
		return errClosed
	case j.isSurplus():
		return hint.ErrSurplus
	case j.ctx.Err() == context.Canceled:
		return context.Canceled
	case time.Now().Before(s.backoff.resume):
		return fmt.Errorf("%w while backing off: %w", context.DeadlineExceeded, s.backoff.cause)
	}
	return fmt.Errorf("timed out behind this client's other requests, because the server is slow, overloaded or rejecting new connections; "+
		"check that this client can log in, and reduce the load or raise CallLimit: %w", context.DeadlineExceeded)
}

// dispatch starts as many turns as the limits allow. s.mu must be held.
func (s *scheduler) dispatch() {
	for {
		now := time.Now()
		first := s.next(now)
		if first == nil {
			return
		}
		var jobs []*job
		s.queue = slices.DeleteFunc(s.queue, func(j *job) bool {
			if j != first && (!j.group.sharesTurns() || j.group != first.group) {
				return false
			}
			if s.drained != nil || j.isSurplus() || s.tooLate(j, now) {
				j.rejected = s.explain(j)
				close(j.admitted)
			} else {
				jobs = append(jobs, j)
			}
			return true
		})
		if len(jobs) > 0 {
			s.start(first.kind, jobs, now)
		}
	}
}

// next returns the job to start, or nil. It is the oldest one of the lane that has the fewest turns.
func (s *scheduler) next(now time.Time) (best *job) {
	switch {
	case len(s.queue) == 0:
		return nil
	case s.drained != nil:
		return s.queue[0]
	}
	width := s.width()
	if len(s.running) >= 2*width {
		return nil
	}
	var turns [kinds]int
	for _, t := range s.running {
		turns[t.kind.lane()]++
	}
	onlyHolders := len(s.running)-turns[holding] >= width
	loads := s.callerLoads(now)
	pollsWait := s.spareIsTaken(loads)
	for _, j := range s.queue {
		if pollsWait && j.isSeparatePoll() {
			continue
		}
		hasRoom := (j.kind == holding || !onlyHolders) && !s.waitsForCaller(j, loads[j.caller], now)
		goesFirst := best == nil || turns[j.kind.lane()] < turns[best.kind.lane()]
		if hasRoom && goesFirst && !now.Before(j.ready) && !s.waitsForGroup(j, now) {
			best = j
		}
	}
	return best
}

// width returns how many turns the jobs other than holders may have. Two for each connection give each of
// their lanes at least one, and a request waits in the driver for at most three others per connection.
func (s *scheduler) width() int {
	if s.pool == nil {
		return maxTurns
	}
	return min(2*max(s.pool.Connections(), 1), maxTurns)
}

func (s *scheduler) waitsForGroup(j *job, now time.Time) bool {
	if !j.group.sharesTurns() || (j.kind == holding && !now.Before(j.impatient)) {
		return false
	}
	return slices.ContainsFunc(s.running, func(t *turn) bool { return t.jobs[0].group == j.group })
}

// tooLate reports whether a job would probably time out in the driver, which costs most drivers a
// connection. The reserve grows with the wait, because only a long wait indicates overload. A job that
// has used less than a tenth of its time always starts, because only a turn can show that the server has
// become faster.
func (s *scheduler) tooLate(j *job, now time.Time) bool {
	deadline, ok := j.ctx.Deadline()
	needed := min(max(now.Sub(j.ready), s.average), turnsNeeded*s.average)
	return j.ctx.Err() != nil || (ok && deadline.Sub(now) < min(needed, deadline.Sub(j.ready)/10*9))
}

func (s *scheduler) start(k kind, jobs []*job, now time.Time) {
	t := &turn{kind: k, jobs: jobs, began: now, waiting: len(jobs)}
	s.running = append(s.running, t)
	s.peak = max(s.peak, len(s.running))
	if ctx := jobs[0].ctx; len(jobs) == 1 {
		t.ctx, t.cancel = context.WithCancel(ctx)
	} else {
		t.ctx, t.cancel = sharedContext(ctx, jobs)
		t.done = make(chan struct{})
		go func() { // exits before the last caller of its jobs returns
			defer close(t.done)
			_ = s.execute(t)
		}()
	}
	for _, j := range jobs {
		j.turn = t
		close(j.admitted)
	}
}

// sharedContext returns a context with the values of ctx and the latest deadline of the jobs.
func sharedContext(ctx context.Context, jobs []*job) (context.Context, context.CancelFunc) {
	ctx = context.WithoutCancel(ctx)
	var latest time.Time
	for _, j := range jobs {
		deadline, ok := j.ctx.Deadline()
		if !ok {
			return context.WithCancel(ctx)
		}
		if deadline.After(latest) {
			latest = deadline
		}
	}
	return context.WithDeadline(ctx, latest)
}

// execute runs a turn, learns from its result, and passes it on.
func (s *scheduler) execute(t *turn) (err error) {
	defer func() {
		t.cancel()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running = slices.DeleteFunc(s.running, func(u *turn) bool { return u == t })
		if s.drained != nil && len(s.running) == 0 {
			close(s.drained)
		}
		s.learn(t, err)
		s.dispatch()
	}()
	if j := t.jobs[0]; j.caller != nil {
		defer s.dispatchAfter(j.overdue).Stop()
		defer s.dispatchAfter(j.stall).Stop()
	}
	return t.jobs[0].run(t.ctx, t.jobs)
}

// learn adjusts the average and the backoff after a turn. s.mu must be held.
func (s *scheduler) learn(t *turn, err error) {
	now := time.Now()
	if s.latest = now.Sub(t.began); s.average == 0 {
		s.average = s.latest
	} else {
		s.average += (s.latest - s.average) / 8
	}
	s.backoff.note(now, t.kind, err)
}

// close rejects all waiting and future jobs, cancels the running turns and waits for them.
func (s *scheduler) close() {
	s.mu.Lock()
	if s.drained == nil {
		s.drained = make(chan struct{})
		if len(s.running) == 0 {
			close(s.drained)
		}
		for _, t := range s.running {
			t.cancel()
		}
		s.dispatch()
	}
	s.mu.Unlock()
	<-s.drained
}
