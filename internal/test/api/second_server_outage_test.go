package api_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// keyWithOrder returns a key for which the stores are queried in the given order.
func (b *bed) keyWithOrder(stores ...int) string {
	for n := range uint64(1000) {
		if key := fmt.Sprintf("job-%x", n*0x9e3779b97f4a7c15); slices.Equal(b.queryOrder(key), stores) {
			return key
		}
	}
	b.t.Fatalf("no key has the order %v", stores)
	return ""
}

// Store a is down while the second server joins, so only b learns its number. Both clients reach b.
func TestSecondServerThatJoinedDuringAnOutageAdmitsNoSecondHolder(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *bed) {
		key := b.keyWithOrder(0, 2, 1)
		b.down(0)
		holder := must(t, b.lockerOf(b.withOtherC(emptyServer("c"))), key, quorum.Wait(5*time.Minute))
		b.settle()
		b.heal(0)
		b.inject(storetest.Always(storetest.Latency(5*time.Millisecond)), 1)
		checkSingleHolder(t, holder, b.locker(), 0)
	})
}
