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

func TestEmptyStoresAreALossIfAnythingShowsEarlierUse(t *testing.T) {
	t.Run("the client has seen a value", func(t *testing.T) {
		testbed.InLossyBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
			l := b.Locker()
			testbed.RunsTick(t, l, "1")
			b.Restart(false, 0)
			testbed.RunsTick(t, l, "2", quorum.Wait(time.Hour))
			b.Settle()
			if s := b.Status(); !b.LossReported() || s.ValuesLostAt.IsZero() || s.NoValuesFound {
				t.Errorf("loss reported: %v; Inspect = %+v", b.LossReported(), s)
			}
		})
	})
	t.Run("the store has its record", func(t *testing.T) {
		testbed.InLossyBubble(t, 1, func(t *testing.T, b *testbed.Bed) {
			b.ShortLived(func(l *quorum.Locker) { testbed.Must(t, l, "k") })
			b.Restart(true, 0) // like a restart from a snapshot that predates the first value
			testbed.RunsTick(t, b.Locker(), "1", quorum.Wait(time.Hour))
			if b.Settle(); !b.LossReported() {
				t.Error("no loss was reported")
			}
		})
	})
}
