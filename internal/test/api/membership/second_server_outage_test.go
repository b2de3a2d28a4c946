package membership_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// keyWithOrder returns a key for which the stores are queried in the given order.
func keyWithOrder(b *testbed.Bed, stores ...int) string {
	for n := range uint64(1000) {
		if key := fmt.Sprintf("job-%x", n*0x9e3779b97f4a7c15); slices.Equal(b.QueryOrder(key), stores) {
			return key
		}
	}
	b.T.Fatalf("no key has the order %v", stores)
	return ""
}

// Store a is down while the second server joins, so only b learns its number. Both clients reach b.
func TestSecondServerThatJoinedDuringAnOutageAdmitsNoSecondHolder(t *testing.T) {
	inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
		key := keyWithOrder(b, 0, 2, 1)
		b.Down(0)
		holder := testbed.Must(t, b.LockerOf(withOtherC(b, emptyServer("c"))), key, quorum.Wait(5*time.Minute))
		b.Settle()
		b.Heal(0)
		b.Inject(storetest.Always(storetest.Latency(5*time.Millisecond)), 1)
		testbed.CheckSingleHolder(t, holder, b.Locker(), 0)
	})
}
