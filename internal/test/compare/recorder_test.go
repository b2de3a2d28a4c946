package main

import (
	"testing"
	"testing/synctest"
	"time"
)

func after(seconds time.Duration) time.Time { return time.Now().Add(seconds * time.Second) }

func TestRecoveryOfCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The fault ends after 10 s, so the recovery is due after 20 s.
		for _, c := range []struct {
			name   string
			call   callRecord
			missed bool
		}{
			{"quick", callRecord{began: after(21), result: done}, false},
			{"slow within the limit", callRecord{began: after(19), wait: 5 * time.Second, result: done}, false},
			{"slow", callRecord{began: after(21), wait: 5 * time.Second, result: done}, true},
			{"starved", callRecord{began: after(21), wait: 9 * time.Second, result: unfinished}, true},
			{"failed", callRecord{began: after(21), result: noQuorum}, true},
			{"shed", callRecord{began: after(21), result: shed}, true},
			{"impatient", callRecord{began: after(21), result: gaveUp, impatient: true}, false},
			{"rejected while others succeed", callRecord{began: after(21), result: held}, false},
			{"rejected while none succeeds", callRecord{began: after(29), result: held}, true},
		} {
			r := newRecorder(stalled, after(10), after(30))
			r.addCall(callRecord{began: after(21), result: done})
			r.addCall(c.call)
			if o := r.summary(0, 0); missesRecovery(stalled, o) != c.missed {
				t.Errorf("%s: outcomes %v, want missed = %v", c.name, o, c.missed)
			}
		}
	})
}

func TestRecoveryOfAService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := workload{primitive: elect, size: 1, ttl: 5 * time.Second, fault: crash}
		first := period{after(0), after(10)}
		for _, c := range []struct {
			name               string
			terms              []period
			recovery, abnormal float64
		}{
			{"timely successor", []period{first, {after(15), after(30)}}, 5, 0},
			{"late successor", []period{first, {after(25), after(30)}}, 15, 0.5},
			{"no successor", []period{first}, 20, 1},
			{"no leader", nil, 20, 1},
		} {
			r := newRecorder(w, after(10), after(30))
			for _, term := range c.terms {
				r.addTerm("leader", term)
			}
			if o := r.summary(0, 0); o[recovery] != c.recovery || o[abnormal] != c.abnormal {
				t.Errorf("%s: outcomes %v, want recovery=%v abnormal=%v", c.name, o, c.recovery, c.abnormal)
			}
		}
	})
}
