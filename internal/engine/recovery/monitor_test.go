package recovery

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

func (q *Monitor) recoveries() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.running)
}

func TestMonitorEndsAQuarantineOnceItHasElapsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		s := f.stores[0]
		s.step = core.StepReading{Quarantine: "q"}
		m := f.monitor()
		defer m.Close()
		m.EndNow(t.Context())
		synctest.Wait()
		if !m.Confirmed(0) || m.Confirmed(1) || len(s.raised) > 0 {
			t.Fatalf("before the quarantine elapsed: confirmed = %v, raised = %v", m.Confirmed(0), s.raised)
		}
		s.with(func() { s.step.Over = true })
		synctest.Sleep(2 * time.Minute)
		if len(s.raised) != 1 || s.raised[0].Step != 5 || s.raised[0].Alone {
			t.Errorf("raised = %+v, want one order with the step of the quorum", s.raised)
		}
		if !slices.Equal(f.notices, []NoticeKind{Quarantined, Recovered}) || f.restores != 1 || m.Confirmed(0) {
			t.Errorf("notices = %v, restores = %d, confirmed = %v", f.notices, f.restores, m.Confirmed(0))
		}
	})
}

// A late response to a finished recovery must not mark a newer recovery as finished, which would
// leave it running after Close.
func TestLateResponseDoesNotEndAnotherRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		s, m, gate := f.stores[0], f.monitor(), make(chan struct{})
		s.gate = gate
		m.Start(0)
		time.Sleep(2 * time.Second) // the recovery has timed out
		s.with(func() { s.gate, s.step = nil, core.StepReading{Quarantine: "q"} })
		m.Start(0)
		synctest.Wait()
		close(gate)
		synctest.Wait()
		if n := m.recoveries(); n != 1 {
			t.Errorf("%d stores are recovering, want 1", n)
		}
		m.Close()
		var before, after int
		s.with(func() { before = s.reads })
		time.Sleep(2 * time.Minute)
		if s.with(func() { after = s.reads }); after != before {
			t.Errorf("%d records were read after Close", after-before)
		}
	})
}

func TestWhenVotingWaitsForTheEndOfAQuarantine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		s := f.stores[0]
		s.step = core.StepReading{Quarantine: "q"}
		m := f.monitor()
		defer m.Close()
		voting := make(chan int, 3)
		for _, leaf := range []int{0, 0, 1} {
			m.WhenVoting(leaf, func() { voting <- leaf })
		}
		synctest.Wait()
		if len(voting) != 1 || <-voting != 1 {
			t.Fatal("want a report only for the store that is not quarantined")
		}
		s.with(func() { s.step.Over = true })
		synctest.Sleep(2 * time.Minute)
		if len(voting) != 1 || <-voting != 0 {
			t.Error("want one report after the quarantine")
		}
	})
}
