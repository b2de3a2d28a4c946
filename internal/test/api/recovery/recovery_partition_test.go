package recovery_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// cutOffClient is like fleetClient, but the last of three stores rejects the client's connections.
func cutOffClient(b *testbed.Bed, link fleetLink) {
	clientVia(b, func(i int) quorum.Store {
		if i < 2 {
			link := link
			link.Store = b.Memory[i]
			return &link
		}
		unreachable := storetest.Spoil(b.Memory[i])
		unreachable.Set(storetest.Always(testbed.RefuseConnection))
		b.T.Cleanup(unreachable.Close)
		return unreachable
	})
}

const recordedJobs = 20

// recordJobsWithoutSecondStore runs jobs while the second store is too slow to receive their records.
func recordJobsWithoutSecondStore(b *testbed.Bed) {
	b.Inject(storetest.Always(storetest.Latency(5*time.Millisecond)), 1)
	b.RunJobs(recordedJobs)
	b.Heal(1)
}

// wantJobsRecordedWithoutLastStore makes the first two stores the fastest quorum, and tries the jobs again.
func wantJobsRecordedWithoutLastStore(b *testbed.Bed) {
	b.T.Helper()
	b.Inject(storetest.Always(storetest.Latency(5*time.Millisecond)), 2)
	if ran := b.RunJobs(recordedJobs); ran != 0 || b.LossReported() {
		b.T.Errorf("%d jobs ran again; loss reported: %v", ran, b.LossReported())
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
			testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				defer time.Sleep(time.Minute)
				recordJobsWithoutSecondStore(b)
				b.RestartAndWait(0)
				time.Sleep(c.idle)
				go cutOffClient(b, fleetLink{scanTime: c.claimantScan, valueTime: time.Millisecond}) // ends with the recovery
				time.Sleep(10 * time.Millisecond)
				fleetClient(b, fleetLink{scanTime: scanTime, valueTime: time.Millisecond})
				timeUntilComplete(b, 0)
				time.Sleep(10 * time.Second)
				wantJobsRecordedWithoutLastStore(b)
			})
		})
	}
}

// The claimant is a short job that exits normally. The client that cannot reach a store
// starts long after the waiting client would have finished on its own.
func TestSuccessorThatCannotReachAStoreLosesNoValues(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		defer time.Sleep(time.Minute)
		link := fleetLink{scanTime: 200 * time.Millisecond, valueTime: time.Millisecond}
		recordJobsWithoutSecondStore(b)
		b.RestartAndWait(0)
		time.Sleep(time.Hour)
		job := fleetClient(b, link)
		time.Sleep(10 * time.Millisecond)
		fleetClient(b, link)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_ = job.Close(ctx)
		time.Sleep(2900 * time.Millisecond)
		cutOffClient(b, link)
		time.Sleep(10 * time.Second)
		wantJobsRecordedWithoutLastStore(b)
	})
}

// A distant client starts to scan first. If a nearby client waited for it, a partitioned client would give
// up on the store that has the values before either had finished.
func TestShortMaxTTLLeavesNoTimeToWaitForADistantClient(t *testing.T) {
	for _, maxTTL := range []time.Duration{3 * time.Second, 4 * time.Second, 7 * time.Second} {
		t.Run(maxTTL.String(), func(t *testing.T) {
			testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				defer time.Sleep(time.Minute)
				b.Options = []quorum.Option{quorum.TTL(maxTTL), quorum.MaxTTL(maxTTL)}
				recordJobsWithoutSecondStore(b)
				b.Restart(false, 0)
				b.Status()
				time.Sleep(maxTTL + 200*time.Millisecond)
				fleetClient(b, fleetLink{scanTime: 9 * time.Second, valueTime: time.Millisecond})
				time.Sleep(10 * time.Millisecond)
				fleetClient(b, fleetLink{scanTime: maxTTL - time.Second, valueTime: time.Millisecond})
				cutOffClient(b, fleetLink{scanTime: 100 * time.Millisecond, valueTime: time.Millisecond})
				time.Sleep(20 * time.Second)
				wantJobsRecordedWithoutLastStore(b)
			})
		})
	}
}
