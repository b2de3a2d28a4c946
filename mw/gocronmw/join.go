package gocronmw

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/settings/schedules"
	"github.com/quorumlock/quorum/mw"
)

// search makes this machine a standby if another one is running the current tick.
type search struct {
	*job
	running time.Time // the last tick that was seen running
}

func (s *search) poll() schedules.Search {
	// gocron announces neither its start nor its shutdown. Unlike NextRuns, Jobs does not block after Shutdown.
	if len(s.ticks.scheduler.Jobs()) == 0 || s.ticks.hasTick() {
		return schedules.Finished
	}
	runs, err := s.ticks.job.NextRuns(1)
	if err != nil {
		return schedules.Finished // the job was removed
	}
	started := len(runs) > 0
	if started && !s.running.IsZero() {
		s.ticks.join(s.running)
		return schedules.Finished
	}
	running, err := mw.RunningTick(context.Background(), s.locks, s.key)
	if err != nil && !errors.Is(err, quorum.ErrNoQuorum) {
		return schedules.Finished // the next tick reports a lasting error
	}
	if !running.IsZero() {
		s.running = running
	}
	if err != nil || !started || !running.IsZero() {
		return schedules.Unsettled
	}
	return schedules.NotFound
}

// hasTick reports whether gocron has started a run for a tick.
func (t *tracker) hasTick() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.latest.IsZero()
}

// join starts a run for the running tick if it is the current one, unless gocron has started one.
func (t *tracker) join(running time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	future, _, err := t.update(time.Now())
	if err != nil || !t.latest.IsZero() {
		return
	}
	at := previousTick(t.job.Schedule(), future)
	if !at.Equal(running) {
		return
	}
	// The run cannot begin before the mutex is released.
	if err := t.job.RunNow(); err == nil {
		t.latest, t.tick = at, at
		t.backlog++
	}
}
