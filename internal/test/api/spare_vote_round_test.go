package api_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func TestExtendAwaitsTheRequestForASpareVote(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, b *bed) {
		ranked := b.queryOrder("k")
		lease := must(t, b.locker(quorum.AskOrder(quorum.QuorumAtOnce)), "k")
		b.inject(respondsAfter(80*time.Millisecond), ranked[2])
		time.Sleep(210 * time.Millisecond)
		b.memory[ranked[0]].Restart(false)
		if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
			t.Error(err)
		}
	})
}

// Attempts during the handover advance the counter of the spare store. The resumed lease may raise its votes
// above that counter only if no request of the first process can still arrive.
func TestResumedLeaseGetsItsSpareVoteUnlessARequestMayArrive(t *testing.T) {
	for name, c := range map[string]struct {
		fault storetest.Fault
		votes int
	}{
		"refused":         {refuseConnection, 3},
		"unknown outcome": {storetest.Fail(storetest.ErrSpoiled), 2},
		"in flight":       {storetest.Hang(), 2},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, b *bed) {
				b.allowHandovers()
				spare, other := b.queryOrder("k")[0], b.locker()
				b.inject(storetest.Always(c.fault), spare)
				data, err := must(t, b.locker(), "k").Marshal()
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * time.Second)
				b.heal(spare)
				for range 5 {
					_, _ = other.TryAcquire(t.Context(), "k", quorum.AskOrder(quorum.AllAtOnce))
					time.Sleep(10 * time.Millisecond)
				}
				if _, err := b.locker().Resume(t.Context(), data); err != nil {
					t.Fatal(err)
				}
				if b.settle(); b.storesHolding("k") != c.votes {
					t.Errorf("the lease has %d votes, want %d", b.storesHolding("k"), c.votes)
				}
			})
		})
	}
}

// The spare store's counter is ahead, and the process that resumes the lease first stops without saving new data.
func TestDataCanBeResumedAgainAfterAResumeWithoutRenewal(t *testing.T) {
	for _, slow := range []int{0, 1, 2} {
		inBubble(t, 3, func(t *testing.T, b *bed) {
			b.allowHandovers()
			first, other := must(t, b.locker(), "k"), b.locker()
			data, err := first.Marshal()
			if err != nil {
				t.Fatal(err)
			}
			for range 5 {
				_, _ = other.TryAcquire(t.Context(), "k", quorum.AskOrder(quorum.AllAtOnce))
				time.Sleep(10 * time.Millisecond)
			}
			if _, err := b.locker().Resume(t.Context(), data, quorum.NoRenew()); err != nil {
				t.Fatal(err)
			}
			b.settle()
			b.inject(respondsAfter(20*time.Millisecond), slow)
			lease, err := b.locker().Resume(t.Context(), data)
			if err != nil || lease.Token() != first.Token() {
				t.Fatalf("Resume = token %d, %v, want token %d", lease.Token(), err, first.Token())
			}
			b.settle()
			b.checkSurvivesOutage(lease, (slow+1)%3)
		})
	}
}
