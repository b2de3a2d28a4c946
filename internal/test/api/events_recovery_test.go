package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// The client only renews, so no rejected acquisition reveals the quarantine.
func TestStoreIsNotReportedAsRecoveredDuringItsQuarantine(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		must(t, b.locker(quorum.TTL(3*time.Second)), "held")
		b.settle()
		b.spoil[1].Set(storetest.Always(storetest.Fail(errDown)))
		time.Sleep(5 * time.Second)
		b.restart(false, 1)
		healed(b)
		time.Sleep(40 * time.Second)
		if recovered := b.eventsOf(quorum.EventStoreRecovered); len(recovered) != 0 || len(b.eventsOf(quorum.EventQuarantine)) != 1 {
			t.Fatalf("want a quarantine and no recovery, got the recoveries %+v", recovered)
		}
		time.Sleep(time.Minute)
		if recovered := b.eventsOf(quorum.EventStoreRecovered); len(recovered) != 1 || len(b.eventsOf(quorum.EventRefilled)) != 1 {
			t.Errorf("want the end of the quarantine and one recovery, got the recoveries %+v", recovered)
		}
	})
}
