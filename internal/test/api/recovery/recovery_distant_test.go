package recovery_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

// scanCountingLink delays the readings of a store's record, and counts its scans.
type scanCountingLink struct {
	fleetLink
	roundTrip time.Duration
	scans     atomic.Int32
}

func (s *scanCountingLink) ReadStep(ctx context.Context, r quorum.Request) (quorum.Step, error) {
	if err := s.travel(ctx, s.roundTrip); err != nil {
		return quorum.Step{}, err
	}
	return s.fleetLink.ReadStep(ctx, r)
}

func (s *scanCountingLink) HighestCounter(ctx context.Context, r quorum.Request) (int64, error) {
	s.scans.Add(1)
	return s.fleetLink.HighestCounter(ctx, r)
}

// A waiting client needs only three of the four other stores, so the distant one is still responding to
// earlier checks when the claim expires.
func TestSuccessorScansADistantStoreOnlyOnce(t *testing.T) {
	for _, roundTrip := range []time.Duration{100 * time.Millisecond, 500 * time.Millisecond, 900 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			testbed.InLossyBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
				defer time.Sleep(time.Minute)
				b.RunJobs(20)
				b.RestartAndWait(0)
				killed := new(atomic.Bool)
				fleetClient(b, fleetLink{scanTime: time.Minute, killed: killed})
				time.Sleep(2500 * time.Millisecond)
				killed.Store(true)

				distant := &scanCountingLink{fleetLink: fleetLink{Store: b.Memory[4], scanTime: 2 * time.Second}, roundTrip: roundTrip}
				clientVia(b, func(i int) quorum.Store {
					if i == 4 {
						return distant
					}
					return &fleetLink{Store: b.Memory[i], scanTime: 2 * time.Second}
				})
				timeUntilComplete(b, 0)
				if scans := distant.scans.Load(); scans != 1 {
					t.Errorf("the successor scanned the distant store %d times, want 1", scans)
				}
			})
		})
	}
}
