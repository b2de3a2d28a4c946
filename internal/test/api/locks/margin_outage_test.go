package locks_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// The refusals lengthen the timeout of the next renewal, which then hangs.
func TestLeaderSurvivesAnOutageThatHangsAtItsEnd(t *testing.T) {
	for _, hangs := range []time.Duration{200 * time.Millisecond, time.Second, 3 * time.Second, 5 * time.Second, 6 * time.Second} {
		for start := 4 * time.Second; start < 5200*time.Millisecond; start += 99 * time.Millisecond {
			synctest.Test(t, func(t *testing.T) {
				e := testbed.NewElection(t)
				leader := e.Stand()
				time.Sleep(start)
				leader.Inject(storetest.Fail(testbed.ErrDown))
				time.Sleep(6*time.Second - hangs)
				leader.Inject(storetest.Hang())
				time.Sleep(hangs)
				leader.Inject(storetest.Latency(time.Millisecond))
				time.Sleep(10 * time.Second)
				if _, terms := e.Measure(); terms != 1 {
					t.Errorf("an outage after %v that hung for its last %v led to %d terms", start, hangs, terms)
				}
			})
		}
	}
}

func TestLeaderSurvivesStoresThatBecomeSlow(t *testing.T) {
	for latency := 1100 * time.Millisecond; latency <= 3100*time.Millisecond; latency += 500 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			e := testbed.NewElection(t)
			leader := e.Stand()
			time.Sleep(4 * time.Second)
			leader.Inject(storetest.Latency(latency))
			time.Sleep(time.Minute)
			if _, terms := e.Measure(); terms != 1 || !e.Leads(leader) {
				t.Errorf("a latency of %v ended the term", latency)
			}
			leader.Inject(storetest.Latency(time.Millisecond))
			time.Sleep(10 * time.Second)
		})
	}
}
