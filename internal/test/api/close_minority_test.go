package api_test

import (
	"fmt"
	"testing"
)

func TestCloseSucceedsIfOneOfThreeStoresIsDown(t *testing.T) {
	for store := range 3 {
		for _, when := range []string{"before the acquisition", "during the hold", "before the release"} {
			t.Run(fmt.Sprintf("store %d fails %s", store, when), func(t *testing.T) {
				inBubble(t, 3, func(t *testing.T, b *bed) {
					l := b.locker()
					if when == "before the acquisition" {
						b.down(store)
					}
					lease := must(t, l, "k")
					b.settle()
					b.down(store)
					if when == "before the release" {
						if err := lease.Release(t.Context()); err != nil {
							t.Errorf("Release = %v", err)
						}
					}
					if err := l.Close(t.Context()); err != nil {
						t.Errorf("Close = %v, although the lock is free", err)
					}
					if _, err := b.locker().TryAcquire(t.Context(), "k"); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}
