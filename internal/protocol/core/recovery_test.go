package core_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// TestRefillWaitsForAnUnresponsiveStore recovers store 0 of three while store 2 is unresponsive. Store 0
// does not report Overdue, so the wait of MaxTTL starts when the Recovery first sees that the
// quarantine period has elapsed, and starts over after another restart.
func TestRefillWaitsForAnUnresponsiveStore(t *testing.T) {
	f := core.NewRecovery(core.RecoveryConfig{Rule: core.Majority(3), CallLimit: time.Second, Request: core.Request{MaxTTL: time.Minute}})
	step := func(quarantine string) core.Response {
		return core.Response{Outcome: core.Granted, Step: core.StepReading{Step: 7, Quarantine: quarantine, Over: quarantine != ""}}
	}
	f.Start(0)
	for now := clock.Instant(0); ; now = f.Next() {
		f.Wake(now)
		quarantine := "first"
		if now >= clock.Instant(30*time.Second) {
			quarantine = "second"
		}
		for calls := f.Calls(); len(calls) > 0; calls = f.Calls() {
			for _, c := range calls {
				switch {
				case c.Req.Verb == core.Raise:
					if !f.WithoutQuorum() || c.Req.Raise.Quarantine != "second" || now != clock.Instant(90*time.Second) {
						t.Errorf("after %v: %+v", time.Duration(now), c.Req.Raise)
					}
					return
				case c.Store == 0:
					f.OnResponse(now, 0, c.Seq, step(quarantine))
				case c.Store == 1:
					f.OnResponse(now, 1, c.Seq, step(""))
				default:
					f.OnResponse(now, 2, c.Seq, core.Response{Outcome: core.Unknown})
				}
			}
		}
		if now > clock.Instant(time.Hour) {
			t.Fatal("the store stays in quarantine")
		}
	}
}

// In TestRefillOfAnUnusedSpare, store 0 is unused while another store votes. It may have replaced
// a store that granted votes, so it must complete its quarantine.
func TestRefillOfAnUnusedSpare(t *testing.T) {
	const end = clock.Instant(time.Minute)
	for _, bugs := range []core.Bugs{0, core.BugUsedElsewhere} {
		f := core.NewRecovery(core.RecoveryConfig{
			Rule: core.Majority(3), CallLimit: time.Second, Request: core.Request{MaxTTL: time.Minute}, Unused: true, Bugs: bugs,
		})
		f.Start(0)
		raised := clock.Instant(-1)
		for now := clock.Instant(0); raised < 0 && now < 2*end; now = f.Next() {
			f.Wake(now)
			for calls := f.Calls(); len(calls) > 0; calls = f.Calls() {
				for _, c := range calls {
					a := core.Response{Outcome: core.Granted, Step: core.StepReading{Step: 7}}
					switch {
					case c.Req.Verb == core.Raise:
						raised = now
					case c.Store == 0:
						a.Left = max(end.Sub(now), 0)
						a.Step = core.StepReading{Quarantine: "q", Unused: true, Over: now >= end}
					case c.Store == 1:
						a.Step = core.StepReading{Quarantine: "r", Unused: true}
					}
					f.OnResponse(now, c.Store, c.Seq, a)
				}
			}
		}
		if early := raised < end; early != (bugs != 0) {
			t.Errorf("with bugs %v, the quarantine ended after %v", bugs, time.Duration(raised))
		}
	}
}

// raiseOf runs the recovery of store 0 of three until it raises that store. read returns the reading of
// another store, or false if that store is down.
func raiseOf(t *testing.T, read func(now time.Duration, store int) (core.StepReading, bool)) (core.RaiseRequest, time.Duration) {
	f := core.NewRecovery(core.RecoveryConfig{
		Rule: core.Majority(3), CallLimit: time.Second, ScanLimit: core.ScanLimit, Request: core.Request{MaxTTL: time.Minute},
	})
	f.Start(0)
	for now := clock.Instant(0); now < clock.Instant(time.Hour); now = f.Next() {
		f.Wake(now)
		for calls := f.Calls(); len(calls) > 0; calls = f.Calls() {
			for _, c := range calls {
				if c.Req.Verb == core.Raise {
					return c.Req.Raise, time.Duration(now)
				}
				a := core.Response{Outcome: core.Granted, Step: core.StepReading{Quarantine: "q", Over: true, Clock: 1}}
				if c.Store != 0 {
					var up bool
					if a.Step, up = read(time.Duration(now), c.Store); !up {
						a = core.Response{Outcome: core.Unknown}
					}
				}
				f.OnResponse(now, c.Store, c.Seq, a)
			}
		}
	}
	t.Fatal("the store stays in quarantine")
	return core.RaiseRequest{}, 0
}

func TestRecoveryNeverRaisesBelowAStoreWhoseScanWasClaimed(t *testing.T) {
	const exact, endOfStep = 7<<core.StepBits + 100, 8 << core.StepBits
	claimed := core.StepReading{Step: 7, Clock: 1, Claimed: true}
	scanned := core.StepReading{Step: 7, Clock: 1, Ceiling: exact}
	for name, tc := range map[string]struct {
		read         func(now time.Duration, store int) (core.StepReading, bool)
		ceiling      int64
		after, until time.Duration
	}{
		"the claim expires": {
			read: func(now time.Duration, _ int) (core.StepReading, bool) {
				if now < 3*time.Second {
					return claimed, true
				}
				return scanned, true
			},
			ceiling: exact, after: 3 * time.Second, until: 4 * time.Second,
		},
		"a store loses its data before it is scanned": {
			read: func(now time.Duration, store int) (core.StepReading, bool) {
				switch {
				case now == 0:
					return claimed, true
				case store == 2:
					return core.StepReading{Clock: 1, Quarantine: "r"}, true
				}
				return scanned, true
			},
			ceiling: endOfStep, until: time.Second,
		},
		"a store fails before it is scanned": {
			read: func(now time.Duration, store int) (core.StepReading, bool) {
				if now == 0 {
					return claimed, true
				}
				return scanned, store == 1
			},
			ceiling: endOfStep, after: time.Minute, until: time.Minute + time.Second,
		},
	} {
		if raise, at := raiseOf(t, tc.read); raise.Ceiling != tc.ceiling || at < tc.after || at > tc.until {
			t.Errorf("%s: raised to %d after %v, want %d after %v to %v", name, raise.Ceiling, at, tc.ceiling, tc.after, tc.until)
		}
	}
}
