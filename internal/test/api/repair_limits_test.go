package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// Another reader's repair raises the counter of the emptied store, which must not look like a takeover.
func TestReaderSurvivesDataLossAfterAnotherReaderHasRepairedTheStore(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		reader, voters, _ := b.view().acquireYoung(quorum.Shared())
		advanceCounters(t, b.lockerFor(threeStores))
		other := b.view()
		other.inject(storetest.Always(storetest.Latency(time.Millisecond)), voters...) // so that it gets the spare store's token
		second := must(t, other.lockerFor(threeStores), "k", quorum.Shared(), quorum.AskOrder(quorum.AllAtOnce))
		time.Sleep(time.Second)
		b.memory[voters[0]].Restart(false)
		if err := second.Extend(t.Context(), 15*time.Second); err != nil {
			t.Fatal(err)
		}
		checkOutlastsItsTTL(t, reader, reader.Token())
	})
}

// Both votes are deleted, and one of their stores then misses one renewal.
func TestDeletedNewLeaseEnds(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		holder := b.view()
		lease, voters, _ := holder.acquireYoung()
		holder.endVote(voters[0])
		holder.endVote(voters[1])
		holder.inject(storetest.Always(refuseConnection), voters[0])
		time.Sleep(6 * time.Second)
		holder.heal(voters[0])
		checkEnds(t, lease)
	})
}

// The promotion converts one vote. The second store has a leftover vote, and the third fails.
func TestReaderSurvivesAFaultDuringItsPromotionBesideALeftoverVote(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		earlier, holder := b.view(), b.view()
		first, voters, spare := earlier.acquireYoung(quorum.Shared())
		earlier.inject(storetest.Always(refuseConnection), voters[0])
		defer earlier.heal(voters[0])
		_ = first.Release(t.Context()) // it misses one store
		lease, _, _ := holder.acquireYoung(quorum.Shared())
		time.Sleep(time.Second)
		holder.inject(onVerb(storetest.VerbAcquire, refuseConnection), spare)
		if writer, err := lease.Promote(t.Context()); err == nil {
			lease = writer
		}
		checkOutlastsItsTTL(t, lease, lease.Token())
	})
}

func TestLeaseSurvivesAFaultInANestedSetWhoseSpareStoreIsAhead(t *testing.T) {
	for name, fail := range map[string]func(*bed, int){
		"outage":    func(b *bed, i int) { b.down(i) },
		"data loss": func(b *bed, i int) { b.memory[i].Restart(false) },
	} {
		t.Run(name, func(t *testing.T) {
			inLossyBubble(t, 6, func(t *testing.T, b *bed) {
				zones := layout{stores: []int{0, 1, 2, 3, 4, 5}, zones: true}
				b.useOnce(zones)
				holder := b.view()
				holder.inject(storetest.Always(refuseConnection), 2) // like a competitor's attempt there
				lease := must(t, holder.lockerFor(zones), "k")
				advanceCounters(t, b.lockerFor(zones))
				holder.heal(2)
				time.Sleep(time.Minute)
				fail(holder, 0)
				checkOutlastsItsTTL(t, lease, lease.Token())
			})
		})
	}
}
