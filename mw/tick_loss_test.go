package mw_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

type tickFunc = func(context.Context, *quorum.Locker, string, time.Time, time.Time, func(context.Context) error) error

// tickScene is a machine whose first run of a tick loses its lease.
type tickScene struct {
	*testing.T
	servers   []quorum.Store
	locks     *quorum.Locker
	network   []*storetest.Spoiled
	at, until time.Time
	fault     bool   // nobody intends the loss
	lose      func() // starts the loss; the lock is available again within two minutes
	runs      int
}

// forEachLoss runs a test once for each way in which a lease can be lost.
func forEachLoss(t *testing.T, test func(*tickScene)) {
	for name, loss := range map[string]struct {
		fault   bool
		options []quorum.Option
		cause   func(*tickScene)
	}{
		"outage": {true, nil, func(s *tickScene) { s.disconnect(time.Minute) }},
		"data loss": {true, nil, func(s *tickScene) {
			other := s.machine()
			for _, server := range s.servers {
				server.(*memstore.Store).Restart(false)
			}
			// Only an acquisition ends the quarantine, and recording a tick makes none.
			time.AfterFunc(90*time.Second, func() { _, _ = other.TryAcquire(s.Context(), "another job") })
		}},
		"takeover":  {true, nil, (*tickScene).takeOver},
		"Force":     {false, nil, func(s *tickScene) { s.holdForAMinute(s.machine().Force(s.Context(), "job")) }},
		"MaxHold":   {false, []quorum.Option{quorum.MaxHold(10 * time.Second)}, func(*tickScene) {}},
		"Heartbeat": {false, []quorum.Option{quorum.Heartbeat(10 * time.Second)}, func(*tickScene) {}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTickScene(t, loss.options...)
				s.fault, s.lose = loss.fault, func() { loss.cause(s) }
				test(s)
			})
		})
	}
}

func newTickScene(t *testing.T, options ...quorum.Option) *tickScene {
	s := &tickScene{T: t, servers: storetest.Servers(3), at: time.Now(), until: time.Now().Add(time.Hour)}
	s.locks, s.network = storetest.NewProcess(t, s.servers, append(options, quorum.Observe(func(quorum.Event) {}))...)
	return s
}

func (s *tickScene) machine() *quorum.Locker {
	locks, _ := storetest.NewProcess(s, s.servers, quorum.Observe(func(quorum.Event) {}))
	return locks
}

func (s *tickScene) disconnect(d time.Duration) {
	for _, link := range s.network {
		link.Set(connectionRefused)
		time.AfterFunc(d, func() { link.Set() })
	}
}

// takeOver deletes the holder's votes, as an operator can, and lets another owner acquire the lock.
func (s *tickScene) takeOver() {
	for i, link := range s.network {
		for _, call := range link.Log(storetest.Verbs(storetest.VerbAcquire)) {
			for _, server := range s.servers[i:] { // a store that was not asked may get the vote later
				_ = server.Release(s.Context(), call.Request)
			}
		}
	}
	s.holdForAMinute(s.machine().Acquire(s.Context(), "job"))
}

func (s *tickScene) holdForAMinute(lease *quorum.Lease, err error) {
	if err != nil {
		s.Fatal(err)
	}
	time.AfterFunc(time.Minute, func() { _ = lease.Release(context.Background()) })
}

// run calls tick with a job whose first run waits for its loss and then returns the result of
// afterLoss. Later runs succeed.
func (s *tickScene) run(ctx context.Context, tick tickFunc, afterLoss func(context.Context) error) error {
	return tick(ctx, s.locks, "job", s.at, s.until, func(ctx context.Context) error {
		if s.runs++; s.runs > 1 {
			return mw.Lease(ctx).Err()
		}
		s.lose()
		select {
		case <-mw.Lease(ctx).Context().Done():
		case <-time.After(time.Minute):
		}
		if synctest.Wait(); ctx.Err() == nil || !errors.Is(mw.Lease(ctx).Err(), quorum.ErrLost) {
			s.Errorf("after the loss, the job's context has the error %v and its lease %v", ctx.Err(), mw.Lease(ctx).Err())
		}
		return afterLoss(ctx)
	})
}

// want checks the number of runs, the result, and that another machine runs the tick only if it failed.
func (s *tickScene) want(err error, runs int, wantErr error) {
	s.Helper()
	if s.runs != runs || !errors.Is(err, wantErr) || errors.Is(err, quorum.ErrNotRun) {
		s.Errorf("got %v after %d runs, want %v after %d", err, s.runs, wantErr, runs)
	}
	repeated := false
	err = mw.Tick(s.Context(), s.machine(), "job", s.at, time.Now().Add(time.Hour), func(context.Context) error {
		repeated = true
		return nil
	})
	if err != nil || repeated != (wantErr != nil) {
		s.Errorf("Tick on another machine = %v; it ran the job: %v", err, repeated)
	}
}

func TestTickReportsALossAndLeavesTheTickOpen(t *testing.T) {
	forEachLoss(t, func(s *tickScene) {
		s.want(s.run(s.Context(), mw.Tick, context.Context.Err), 1, quorum.ErrLost)
	})
}

func TestCompleteTickRunsAgainOnlyAfterAFault(t *testing.T) {
	forEachLoss(t, func(s *tickScene) {
		if err := s.run(s.Context(), mw.CompleteTick, context.Context.Err); s.fault {
			s.want(err, 2, nil)
		} else {
			s.want(err, 1, quorum.ErrLost)
		}
	})
}

func TestJobThatSucceedsAfterALossIsRecordedAndNotRepeated(t *testing.T) {
	forEachLoss(t, func(s *tickScene) {
		s.want(s.run(s.Context(), mw.CompleteTick, func(context.Context) error { return nil }), 1, nil)
	})
}

func TestCompleteTickDoesNotRunAgainAfterShutdown(t *testing.T) {
	forEachLoss(t, func(s *tickScene) {
		ctx, cancel := context.WithCancel(s.Context())
		defer cancel()
		lose := s.lose
		s.lose = func() { cancel(); lose() }
		s.want(s.run(ctx, mw.CompleteTick, context.Context.Err), 1, quorum.ErrLost)
	})
}

func TestCompleteTickDoesNotRunAgainAfterTheNextTick(t *testing.T) {
	forEachLoss(t, func(s *tickScene) {
		s.until = s.at.Add(3 * time.Minute)
		s.want(s.run(s.Context(), mw.CompleteTick, func(ctx context.Context) error {
			time.Sleep(time.Until(s.until))
			return ctx.Err()
		}), 1, quorum.ErrLost)
	})
}

func TestCompleteTickReportsTheLossIfTheOutageOutlastsItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTickScene(t)
		s.lose = func() { s.disconnect(10 * time.Minute) }
		s.want(s.run(t.Context(), mw.CompleteTick, context.Context.Err), 1, quorum.ErrLost)
	})
}

func TestStandbyCompletesTheTickAfterALoss(t *testing.T) {
	forEachLoss(t, func(s *tickScene) {
		var takeovers atomic.Int32
		standby, result := s.machine(), make(chan error, 1)
		lose := s.lose
		s.lose = func() {
			go func() { // exits at the next tick at the latest
				result <- mw.Tick(s.Context(), standby, "job", s.at, s.until, func(context.Context) error {
					takeovers.Add(1)
					return nil
				})
			}()
			if time.Sleep(time.Second); takeovers.Load() > 0 {
				s.Error("the standby ran the job before the loss")
			}
			lose()
		}
		err := s.run(s.Context(), mw.CompleteTick, func(ctx context.Context) error {
			if err := <-result; err != nil {
				s.Errorf("Tick on the standby = %v", err)
			}
			return ctx.Err()
		})
		if takeovers.Load() != 1 || s.runs != 1 || (err == nil) != s.fault {
			s.Errorf("CompleteTick = %v after %d runs here and %d on the standby, want one each", err, s.runs, takeovers.Load())
		}
	})
}
