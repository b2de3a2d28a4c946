package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// restartBetweenJobs restarts stores one at a time, more than MaxTTL apart. Only one short-lived
// client runs after each restart, so no quarantine has been ended when the next store restarts.
func (b *bed) restartBetweenJobs(stores ...int) {
	for _, i := range stores {
		b.restart(false, i)
		b.shortLived(func(l *quorum.Locker) {
			_, _ = l.TryAcquire(b.t.Context(), "plain")
			b.settle()
		})
		time.Sleep(2 * time.Minute)
	}
}

func TestRollingRestartWithoutValuesReportsNoLoss(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		b.restartBetweenJobs(0, 1, 2, 0, 1, 2)
		b.awaitSpare()
		if b.lossReported() {
			t.Errorf("a loss was reported: %v", b.eventsOf(quorum.EventAdvice))
		}
	})
}

// The surviving store has no values either way, but here it has missed the only write.
func TestRollingRestartReportsTheLossOfTheOnlyValue(t *testing.T) {
	for name, earlier := range map[string][]int{"first restarts": nil, "after restarts without values": {0, 1, 2}} {
		t.Run(name, func(t *testing.T) {
			inLossyBubble(t, 3, func(t *testing.T, b *bed) {
				b.restartBetweenJobs(earlier...)
				b.awaitSpare()
				b.down(2)
				b.runJobs(1)
				b.up(2)
				b.restartBetweenJobs(0, 1)
				if ran := b.runJobs(1); ran != 1 || !b.lossReported() {
					t.Errorf("%d jobs ran again; loss reported: %v", ran, b.lossReported())
				}
			})
		})
	}
}
