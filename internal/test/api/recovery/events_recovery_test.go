package recovery_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// The client only renews, so no rejected acquisition reveals the quarantine.
func TestStoreIsNotReportedAsRecoveredDuringItsQuarantine(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		testbed.Must(t, b.Locker(quorum.TTL(3*time.Second)), "held")
		b.Settle()
		b.Spoil[1].Set(storetest.Always(storetest.Fail(testbed.ErrDown)))
		time.Sleep(5 * time.Second)
		b.Restart(false, 1)
		testbed.Healed(b)
		time.Sleep(40 * time.Second)
		if recovered := b.EventsOf(quorum.EventStoreRecovered); len(recovered) != 0 || len(b.EventsOf(quorum.EventQuarantine)) != 1 {
			t.Fatalf("want a quarantine and no recovery, got the recoveries %+v", recovered)
		}
		time.Sleep(time.Minute)
		if recovered := b.EventsOf(quorum.EventStoreRecovered); len(recovered) != 1 || len(b.EventsOf(quorum.EventRefilled)) != 1 {
			t.Errorf("want the end of the quarantine and one recovery, got the recoveries %+v", recovered)
		}
	})
}
