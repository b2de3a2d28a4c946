package primitives_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

func TestFirstUseReportsNoLossOfValues(t *testing.T) {
	for _, stores := range []int{1, 3} {
		for name, prepare := range map[string]func(*testing.T, *quorum.Locker){
			"Init":       func(t *testing.T, l *quorum.Locker) { _ = l.Init(t.Context()) },
			"quarantine": func(t *testing.T, l *quorum.Locker) { testbed.Must(t, l, "k", quorum.Wait(time.Hour)) },
		} {
			t.Run(fmt.Sprint(name, " of ", stores), func(t *testing.T) {
				testbed.InLossyBubble(t, stores, func(t *testing.T, b *testbed.Bed) {
					for i := range stores {
						b.Restart(false, i) // a new server begins in quarantine
					}
					l := b.Locker()
					prepare(t, l)
					testbed.RunsTick(t, l, "1", quorum.Wait(time.Hour))
					b.Settle()
					if s := b.Status(); b.LossReported() || (!s.ValuesLostAt.IsZero() && !s.NoValuesFound) {
						t.Errorf("loss reported: %v; Inspect = %+v", b.LossReported(), s)
					}
				})
			})
		}
	}
}

// One run ends the first store's quarantine, and the next run ends the others more than MaxTTL later.
func TestFirstUseByAnInfrequentClientReportsNoLossOfValues(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		runAndSleep := func(pause time.Duration) {
			b.ShortLived(func(l *quorum.Locker) { _, _ = l.TryAcquire(t.Context(), "k") })
			time.Sleep(pause)
		}
		b.Down(0, 1, 2)
		for i := range 3 {
			b.Restart(false, i)
			b.Heal(i)
			runAndSleep(20 * time.Second)
		}
		for range 3 {
			runAndSleep(65 * time.Second)
		}
		if s := b.Status(); b.LossReported() || !s.NoValuesFound {
			t.Errorf("loss reported: %v; Inspect = %+v", b.LossReported(), s)
		}
	})
}

func TestEmptyStoresAreALossIfAStoreShowsEarlierUse(t *testing.T) {
	wantLoss := func(t *testing.T, b *testbed.Bed) {
		t.Helper()
		testbed.RunsTick(t, b.Locker(), "1", quorum.Wait(time.Hour))
		b.Settle()
		if s := b.Status(); !b.LossReported() || s.ValuesLostAt.IsZero() || s.NoValuesFound {
			t.Errorf("loss reported: %v; Inspect = %+v", b.LossReported(), s)
		}
	}
	t.Run("the surviving store missed the values", func(t *testing.T) {
		testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			b.ShortLived(func(l *quorum.Locker) { testbed.Must(t, l, "k"); b.Settle() })
			b.Down(2)
			b.RunJobs(1)
			b.Settle()
			b.Heal(2)
			b.Restart(false, 0, 1)
			wantLoss(t, b)
		})
	})
	t.Run("the store has its record", func(t *testing.T) {
		testbed.InLossyBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
			b.ShortLived(func(l *quorum.Locker) { testbed.Must(t, l, "k") })
			b.Restart(true, 0) // like a restart from a snapshot that predates the first value
			wantLoss(t, b)
		})
	})
}
