package gocronmw_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/stores/memstore"
)

// lossScene is a fleet whose job runs for two minutes at the start of every hour.
type lossScene struct {
	*fleet
	fault  bool   // nobody intends the loss
	lose   func() // ends the lease, and returns when the lock is available again
	starts journal
	seen   events
}

// forEachLoss runs a test once for each way in which the stores can end a lease.
func forEachLoss(t *testing.T, test func(*testing.T, *lossScene)) {
	for _, loss := range []string{"outage", "data loss", "Force"} {
		t.Run(loss, func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				server := f.store.(*memstore.Store)
				link := f.spoil()
				s := &lossScene{fleet: f, fault: loss != "Force"}
				s.lose = func() {
					switch loss {
					case "outage":
						link.Set(connectionRefused)
						defer link.Set()
					case "data loss":
						server.Restart(false)
						other := s.locker() // only an acquisition ends the quarantine, and recording a tick makes none
						time.AfterFunc(90*time.Second, func() { _ = other.Do(t.Context(), "another job", idle) })
					case "Force":
						defer s.force().Release(t.Context())
					}
					synctest.Sleep(30 * time.Second)
				}
				test(t, s)
			})
		})
	}
}

func idle(context.Context, *quorum.Lease) error { return nil }

func (s *lossScene) force() *quorum.Lease {
	lease, err := s.locker().Force(s.t.Context(), "invoices")
	if err != nil {
		s.t.Fatal(err)
	}
	return lease
}

func (s *lossScene) work(ctx context.Context) error {
	s.starts.note()
	return s.job(2 * time.Minute)(ctx)
}

// startMachine starts a process that schedules fn.
func (s *lossScene) startMachine(fn func(context.Context) error) (stop func()) {
	return s.startIn("UTC", gocron.CronJob("0 * * * *", false), fn, s.seen.listen())
}

// want checks how often the job started and completed, and how many losses were reported.
func (s *lossScene) want(starts, completed, losses int) {
	s.t.Helper()
	s.wantCompleted(completed)
	if len(s.starts.runs) != starts {
		s.t.Errorf("the job started at %v, want %d times", s.starts.runs, starts)
	}
	if len(s.seen.failed) != losses || losses > 0 && !errors.Is(s.seen.failed[0], quorum.ErrLost) {
		s.t.Errorf("errors = %v, want %d that match ErrLost", s.seen.failed, losses)
	}
}

func TestSingleMachineRestartsItsJobOnlyAfterAFault(t *testing.T) {
	forEachLoss(t, func(_ *testing.T, s *lossScene) {
		s.startMachine(s.work)
		s.passUntil("01-01 01:01")
		s.lose()
		s.passUntil("01-01 02:30") // the next tick runs as usual
		if s.fault {
			s.want(3, 2, 0)
		} else {
			s.want(2, 1, 1)
		}
	})
}

func TestOneMachineCompletesTheTickAfterALoss(t *testing.T) {
	forEachLoss(t, func(_ *testing.T, s *lossScene) {
		for range 3 {
			s.startMachine(s.work)
		}
		s.passUntil("01-01 01:01")
		s.lose()
		s.passUntil("01-01 01:30")
		if s.fault {
			s.want(2, 1, 0)
		} else {
			s.want(2, 1, 1)
		}
	})
}

func TestJobThatSucceedsAfterALossIsNotRepeated(t *testing.T) {
	forEachLoss(t, func(_ *testing.T, s *lossScene) {
		s.startMachine(func(ctx context.Context) error { return s.work(context.WithoutCancel(ctx)) })
		s.passUntil("01-01 01:01")
		s.lose()
		s.passUntil("01-01 01:30")
		s.want(1, 1, 0)
	})
}

func TestLossCancelsAJobThatOutlivesItsScheduler(t *testing.T) {
	forEachLoss(t, func(t *testing.T, s *lossScene) {
		stop := s.startMachine(func(ctx context.Context) error { return s.work(mw.Lease(ctx).Context()) })
		s.passUntil("01-01 01:01")
		go stop() // exits when the job has returned
		synctest.Sleep(time.Second)
		s.lose()
		s.passUntil("01-01 01:30")
		s.want(1, 0, 1)
	})
}

func TestTicksAreReportedWhileAForcedLockIsHeld(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		s := &lossScene{fleet: f}
		s.startMachine(s.work)
		s.passUntil("01-01 01:01")
		lease := s.force()
		s.passUntil("01-01 03:01")
		s.want(1, 0, 2)
		if reported := s.seen.failed; len(reported) == 2 && !errors.Is(reported[1], quorum.ErrNotRun) {
			t.Errorf("the skipped tick was reported as %v, want ErrNotRun", reported[1])
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.passUntil("01-01 03:30")
		s.want(2, 1, 2)
	})
}
