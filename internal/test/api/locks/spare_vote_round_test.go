package locks_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestExtendAwaitsTheRequestForASpareVote(t *testing.T) {
	testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		ranked := b.QueryOrder("k")
		lease := testbed.Must(t, b.Locker(quorum.AskOrder(quorum.QuorumAtOnce)), "k")
		b.Inject(testbed.RespondsAfter(80*time.Millisecond), ranked[2])
		time.Sleep(210 * time.Millisecond)
		b.Memory[ranked[0]].Restart(false)
		if err := lease.Extend(t.Context(), 10*time.Second); err != nil {
			t.Error(err)
		}
	})
}

func TestResumedLeaseGetsItsSpareVoteFromAStoreWhoseCounterIsAhead(t *testing.T) {
	for name, fault := range map[string]storetest.Fault{
		"refused":         testbed.RefuseConnection,
		"unknown outcome": storetest.Fail(storetest.ErrSpoiled),
		"in flight":       storetest.Hang(),
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
				b.AllowHandovers()
				ranked := b.QueryOrder("k")
				b.Inject(storetest.Always(fault), ranked[0])
				data, err := testbed.Must(t, b.Locker(), "k").Marshal()
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * time.Second)
				b.Heal(ranked[0])
				testbed.AdvanceCounters(t, b.Locker())
				lease, err := b.Locker().Resume(t.Context(), data)
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(200 * time.Millisecond)
				b.CheckSurvivesOutage(lease, ranked[1])
			})
		})
	}
}

// marshalWithoutSpareVote marshals a lease while the stores refuse to add its missing votes.
func marshalWithoutSpareVote(b *testbed.Bed, lease *quorum.Lease) []byte {
	b.T.Helper()
	for i := range b.Spoil {
		b.Inject(testbed.OnVerb(storetest.VerbAcquire, testbed.RefuseConnection), i)
		defer b.Heal(i)
	}
	return testbed.MustMarshal(b.T, lease)
}

// The spare store's counter is ahead, and each process that resumes the lease stops without saving new data.
func TestSpareVoteDoesNotOutdateTheMarshaledLease(t *testing.T) {
	for _, failing := range []int{0, 1, 2} {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			b.AllowHandovers()
			first := testbed.MustReusable(t, b.Locker())
			data := marshalWithoutSpareVote(b, first)
			testbed.AdvanceCounters(t, b.Locker())
			resume := func() *quorum.Lease {
				lease, err := b.Locker().Resume(t.Context(), data)
				if err != nil || lease.Token() != first.Token() {
					t.Fatalf("Resume = token %d, %v, want token %d", lease.Token(), err, first.Token())
				}
				return lease
			}
			for range 2 {
				lease := resume()
				time.Sleep(time.Minute)
				if _, err := lease.Marshal(); err != nil {
					t.Fatal(err)
				}
			}
			lease := resume()
			time.Sleep(200 * time.Millisecond)
			b.CheckSurvivesOutage(lease, failing)
		})
	}
}

// Marshal records the token of each vote, so any quorum can confirm a transfer.
func TestResumedLeaseCanBeTransferredAgainWithoutAnyOneStore(t *testing.T) {
	for _, failing := range []int{0, 1, 2} {
		testbed.InBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
			b.AllowHandovers()
			data := marshalWithoutSpareVote(b, testbed.MustReusable(t, b.Locker()))
			testbed.AdvanceCounters(t, b.Locker())
			lease, err := b.Locker().Resume(t.Context(), data)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Minute)
			b.Inject(storetest.Always(testbed.RefuseConnection), failing)
			if data, err = lease.Marshal(); err == nil {
				_, err = b.Locker().Resume(t.Context(), data)
			}
			if err != nil {
				t.Errorf("transfer without store %d: %v", failing, err)
			}
		})
	}
}

func TestResumedLeaseWithASpareVoteAtAHigherTokenFollowsAChange(t *testing.T) {
	for name, steps := range map[string][]quorum.ChangeStage{
		"completed": testbed.AllSteps,
		"abandoned": {quorum.ChangeJoining, quorum.ChangeJoined, quorum.ChangeOld},
	} {
		t.Run(name, func(t *testing.T) {
			testbed.InBubble(t, 5, func(t *testing.T, b *testbed.Bed) {
				b.AllowHandovers()
				r := testbed.Rollout{Bed: b, Old: testbed.ThreeStores, New: testbed.Layout{Stores: []int{0, 1, 2, 3, 4}}}
				holder, contender := r.Client(), r.Client()
				lease := testbed.Must(t, holder, "k")
				token := lease.Token()
				transfer := func() {
					data, err := lease.Marshal()
					if err != nil {
						t.Fatal(err)
					}
					testbed.AdvanceCounters(t, contender)
					if lease, err = holder.Resume(t.Context(), data); err != nil || lease.Token() != token {
						t.Fatalf("Resume = token %d, %v, want token %d", lease.Token(), err, token)
					}
					b.Settle()
				}
				testbed.AdvanceCounters(t, contender)
				transfer()
				status, err := contender.Inspect(t.Context(), "k")
				if err != nil || !slices.ContainsFunc(status.Stores, func(s quorum.StoreStatus) bool {
					return len(s.State.Holders) > 0 && s.State.Holders[0].Token > token
				}) {
					t.Fatalf("Inspect = %+v, %v, want a vote above token %d", status, err, token)
				}
				for _, stage := range steps {
					r.Advance(3*time.Second, stage)
					transfer()
					testbed.CheckSingleHolder(t, lease, contender, 0)
				}
				if err := lease.Release(t.Context()); err != nil {
					t.Fatal(err)
				}
				b.AcquireAbove(contender, "k", token)
			})
		})
	}
}
