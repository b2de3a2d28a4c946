package core_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/core"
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
