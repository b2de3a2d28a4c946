package locks_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

// Requests of the acquisition arrive long after MaxTTL, and give the expired lease a quorum of new votes.
func TestDelayedRequestsDoNotReviveALeaseThatHadASuccessor(t *testing.T) {
	const delay = 5 * time.Minute
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		b.AllowHandovers()
		ranked, arrival := b.QueryOrder("k"), time.Now().Add(delay)
		b.Inject(storetest.Always(storetest.LateApply(delay, storetest.ErrSpoiled)), ranked[0])
		first := testbed.MustReusable(t, b.Locker(), quorum.TTL(10*time.Second))
		b.Heal(ranked[0])
		time.Sleep(delay - 15*time.Second)
		b.Inject(storetest.Always(testbed.RefuseConnection), ranked[0], ranked[1])
		_ = first.Extend(t.Context(), time.Minute) // only one vote outlasts the lease
		data, err := first.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		b.Heal(ranked[0], ranked[1])
		time.Sleep(time.Until(arrival) - 2*time.Second)
		if err := testbed.Must(t, b.Locker(), "k").Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		if n := b.StoresHolding("k"); n != 2 {
			t.Fatalf("the expired lease has %d votes, want 2", n)
		}
		if _, err := b.Locker().Resume(t.Context(), data); !errors.Is(err, quorum.ErrNotHeld) {
			t.Errorf("Resume = %v, want ErrNotHeld", err)
		}
	})
}
