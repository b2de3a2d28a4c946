package main

import (
	"fmt"
	"slices"
	"testing"
)

func defaultWorkloads() []workload { return must(selectRows(fmt.Sprint("1-", defaultRows), "")) }

func TestDefaultRowsCoverEveryPrimitive(t *testing.T) {
	rows := defaultWorkloads()
	for feature, has := range map[string]func(workload) bool{
		"steady arrivals":      workload.isSteady,
		"bursts":               func(w workload) bool { return w.burst > 1 },
		"cancellations":        func(w workload) bool { return w.giveUp == byCancel || w.giveUp == byDeadline },
		"a short TTL":          func(w workload) bool { return w.ttl <= shortTTL },
		"a fault":              func(w workload) bool { return w.fault != noFault },
		"an enforced recovery": func(w workload) bool { return missesRecovery(w, outcomes{abnormal: 1}) },
	} {
		for _, p := range primitives {
			if !slices.ContainsFunc(rows, func(w workload) bool { return w.primitive == p && has(w) }) {
				t.Errorf("no row of %s has %s", p, feature)
			}
		}
	}
}

func TestDefaultRowsGiveTheSemaphoreABacklog(t *testing.T) {
	for _, f := range []fault{stall, allDown, allHung} {
		hasBacklog := func(w workload) bool {
			return w.primitive == slots && w.fault == f && w.callsIn(w.faultLength) >= minBacklog
		}
		if !slices.ContainsFunc(defaultWorkloads(), hasBacklog) {
			t.Errorf("no semaphore must recover from a backlog after the fault %s", f)
		}
	}
}
