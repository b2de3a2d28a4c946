package locks_test

import (
	"fmt"
	"testing"

	"github.com/quorumlock/quorum/internal/test/api/testbed"
)

func TestCloseSucceedsIfOneOfThreeStoresIsDown(t *testing.T) {
	for store := range 3 {
		for _, when := range []string{"before the acquisition", "during the hold", "before the release"} {
			t.Run(fmt.Sprintf("store %d fails %s", store, when), func(t *testing.T) {
				testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
					l := b.Locker()
					if when == "before the acquisition" {
						b.Down(store)
					}
					lease := testbed.Must(t, l, "k")
					b.Settle()
					b.Down(store)
					if when == "before the release" {
						if err := lease.Release(t.Context()); err != nil {
							t.Errorf("Release = %v", err)
						}
					}
					if err := l.Close(t.Context()); err != nil {
						t.Errorf("Close = %v, although the lock is free", err)
					}
					if _, err := b.Locker().TryAcquire(t.Context(), "k"); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}
