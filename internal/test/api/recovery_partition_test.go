package api_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// cutOffClient is like fleetClient, but the last of three stores rejects the client's connections.
func (b *bed) cutOffClient(link fleetLink) {
	b.clientVia(func(i int) quorum.Store {
		if i < 2 {
			link := link
			link.Store = b.memory[i]
			return &link
		}
		unreachable := storetest.Spoil(b.memory[i])
		unreachable.Set(storetest.Always(refuseConnection))
		b.t.Cleanup(unreachable.Close)
		return unreachable
	})
}

const recordedJobs = 20

// recordJobsWithoutSecondStore runs jobs while the second store is too slow to receive their records.
func (b *bed) recordJobsWithoutSecondStore() {
	b.inject(storetest.Always(storetest.Latency(5*time.Millisecond)), 1)
	b.runJobs(recordedJobs)
	b.heal(1)
}

// wantJobsRecordedWithoutLastStore makes the first two stores the fastest quorum, and tries the jobs again.
func (b *bed) wantJobsRecordedWithoutLastStore() {
	b.t.Helper()
	b.inject(storetest.Always(storetest.Latency(5*time.Millisecond)), 2)
	if ran := b.runJobs(recordedJobs); ran != 0 || b.lossReported() {
		b.t.Errorf("%d jobs ran again; loss reported: %v", ran, b.lossReported())
	}
}

// The claimant cannot reach the only store that still has the values. A client that reaches every store
// finishes the recovery.
func TestClaimantThatCannotReachAStoreLosesNoValues(t *testing.T) {
	const maxTTL, scanTime = time.Minute, 100 * time.Millisecond
	for name, c := range map[string]struct{ idle, claimantScan time.Duration }{
		"the wait ends during the claim": {maxTTL - 3*time.Second, scanTime},
		"the claim is just in time":      {maxTTL - 13*time.Second, scanTime},
		"the wait has ended":             {time.Hour, 10 * scanTime},
	} {
		t.Run(name, func(t *testing.T) {
			inLossyBubble(t, 3, func(t *testing.T, b *bed) {
				defer time.Sleep(time.Minute)
				b.recordJobsWithoutSecondStore()
				b.restartAndWait(0)
				time.Sleep(c.idle)
				go b.cutOffClient(fleetLink{scanTime: c.claimantScan, valueTime: time.Millisecond}) // ends with the recovery
				time.Sleep(10 * time.Millisecond)
				b.fleetClient(fleetLink{scanTime: scanTime, valueTime: time.Millisecond})
				b.timeUntilComplete(0)
				time.Sleep(10 * time.Second)
				b.wantJobsRecordedWithoutLastStore()
			})
		})
	}
}

// The claimant is a short job that exits normally. The client that cannot reach a store
// starts long after the waiting client would have finished on its own.
func TestSuccessorThatCannotReachAStoreLosesNoValues(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		defer time.Sleep(time.Minute)
		link := fleetLink{scanTime: 200 * time.Millisecond, valueTime: time.Millisecond}
		b.recordJobsWithoutSecondStore()
		b.restartAndWait(0)
		time.Sleep(time.Hour)
		job := b.fleetClient(link)
		time.Sleep(10 * time.Millisecond)
		b.fleetClient(link)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_ = job.Close(ctx)
		time.Sleep(2900 * time.Millisecond)
		b.cutOffClient(link)
		time.Sleep(10 * time.Second)
		b.wantJobsRecordedWithoutLastStore()
	})
}

// A distant client starts to scan first. If a nearby client waited for it, a partitioned client would give
// up on the store that has the values before either had finished.
func TestShortMaxTTLLeavesNoTimeToWaitForADistantClient(t *testing.T) {
	for _, maxTTL := range []time.Duration{3 * time.Second, 4 * time.Second, 7 * time.Second} {
		t.Run(maxTTL.String(), func(t *testing.T) {
			inLossyBubble(t, 3, func(t *testing.T, b *bed) {
				defer time.Sleep(time.Minute)
				b.options = []quorum.Option{quorum.TTL(maxTTL), quorum.MaxTTL(maxTTL)}
				b.recordJobsWithoutSecondStore()
				b.restart(false, 0)
				b.status()
				time.Sleep(maxTTL + 200*time.Millisecond)
				b.fleetClient(fleetLink{scanTime: 9 * time.Second, valueTime: time.Millisecond})
				time.Sleep(10 * time.Millisecond)
				b.fleetClient(fleetLink{scanTime: maxTTL - time.Second, valueTime: time.Millisecond})
				b.cutOffClient(fleetLink{scanTime: 100 * time.Millisecond, valueTime: time.Millisecond})
				time.Sleep(20 * time.Second)
				b.wantJobsRecordedWithoutLastStore()
			})
		})
	}
}
