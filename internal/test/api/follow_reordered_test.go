package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// A set has the same fingerprint however its stores are listed, but a quorum rule refers to stores by
// their index. A lease that returns to a set must therefore use the rule of the new list.
func TestGroupThatReturnsToAReorderedSetKeepsMutualExclusion(t *testing.T) {
	inBubble(t, 4, func(t *testing.T, b *bed) {
		defer b.settle()
		weights := quorum.Weighted(map[string]int{"a": 2, "b": 1, "c": 1, "d": 1})
		first := layout{stores: []int{0, 1, 2, 3}, strategy: weights}
		second := layout{stores: []int{0, 1, 2, 3}}
		reordered := layout{stores: []int{3, 2, 1, 0}, strategy: weights}

		links := b.view()
		holder := links.lockerFor(first)
		group, err := holder.AcquireAll(t.Context(), []string{"k1", "k2"})
		if err != nil {
			t.Fatal(err)
		}
		for _, sets := range [][2]layout{{first, second}, {second, reordered}} {
			rollout{links, sets[0], sets[1]}.follow(holder)
			rollout{b, sets[0], sets[1]}.advance(2*time.Second, allSteps...)
		}
		if err := group.Err(); err != nil {
			t.Fatal(err)
		}

		links.down(0, 1) // c and d have two of the five votes
		contender, err := b.lockerFor(reordered).Acquire(t.Context(), "k2", quorum.Wait(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		if lease := group.Leases()[1]; lease.Err() == nil {
			t.Errorf("the leases with tokens %d and %d are both valid", lease.Token(), contender.Token())
		}
	})
}
