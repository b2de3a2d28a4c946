package recovery_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// These tests check that one failing store of three does not end a lease that lacks a vote.
// repair_replaced_test.go checks that a lease does not use the same means to outlive a later holder.

// withForgetfulStores runs f with three stores that are quarantined after data loss, and whose leases can be marshaled.
func withForgetfulStores(t *testing.T, f func(t *testing.T, b *testbed.Bed)) {
	synctest.Test(t, func(t *testing.T) {
		b := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		b.AllowHandovers()
		b.UseOnce(testbed.ThreeStores)
		f(t, b)
	})
}

// acquireYoung acquires "k", and returns the lease, the two stores that have voted for it, and the third.
func acquireYoung(b *testbed.Bed, options ...quorum.Option) (lease *quorum.Lease, voters []int, spare int) {
	b.T.Helper()
	lease = testbed.Must(b.T, b.LockerFor(testbed.ThreeStores), "k", append(options, quorum.Wait(0))...)
	synctest.Wait()
	for i, v := range lease.Votes() {
		if v.Outcome == quorum.OutcomeGranted {
			voters = append(voters, i)
		} else {
			spare = i
		}
	}
	if len(voters) != 2 {
		b.T.Fatalf("the lease has %d votes, but the test needs 2", len(voters))
	}
	return lease, voters, spare
}

func pretendRetries(b *testbed.Bed) {
	for _, s := range b.Spoil {
		s.Pretend(func(l *quorum.Limits) { l.Reach, l.Doubles = quorum.ReachCluster, true })
	}
}

func checkOutlastsItsTTL(t *testing.T, lease *quorum.Lease, token int64) {
	t.Helper()
	if time.Sleep(time.Minute); lease.Err() != nil || lease.Token() != token {
		t.Fatalf("the lease has token %d and the error %v, want token %d and none", lease.Token(), lease.Err(), token)
	}
}

func TestLeaseSurvivesAFaultWhileItsSpareStoreIsAhead(t *testing.T) {
	for name, fail := range map[string]func(*testbed.Bed, int){
		"refuse":    func(b *testbed.Bed, i int) { b.Inject(storetest.Always(testbed.RefuseConnection), i) },
		"hang":      func(b *testbed.Bed, i int) { b.Hang(i) },
		"data loss": func(b *testbed.Bed, i int) { b.Memory[i].Restart(false) },
	} {
		for when, extendsAtOnce := range map[string]bool{"before the backfill": true, "at the first renewal": false} {
			t.Run(name+" "+when, func(t *testing.T) {
				withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
					holder, other := b.View(), b.LockerFor(testbed.ThreeStores)
					lease, voters, _ := acquireYoung(holder)
					token := lease.Token()
					testbed.AdvanceCounters(t, other)
					fail(holder, voters[0])
					if extendsAtOnce {
						if err := lease.Extend(t.Context(), 15*time.Second); err != nil {
							t.Fatal(err)
						}
					}
					checkOutlastsItsTTL(t, lease, token)
					if err := lease.Release(t.Context()); err != nil {
						t.Fatal(err)
					}
					b.AcquireAbove(other, "k", token)
				})
			})
		}
	}
}

func TestLeaseGetsItsSpareVoteAlthoughRequestsMayBeDuplicated(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
		pretendRetries(b)
		lease, voters, _ := acquireYoung(b)
		testbed.AdvanceCounters(t, b.LockerFor(testbed.ThreeStores))
		time.Sleep(15 * time.Second)
		b.CheckSurvivesOutage(lease, voters[1])
	})
}

func TestTransferredLeaseKeepsItsSpareVote(t *testing.T) {
	for name, age := range map[string]time.Duration{"unproven": time.Second, "proven": 7 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
				pretendRetries(b)
				lease, voters, _ := acquireYoung(b)
				testbed.AdvanceCounters(t, b.LockerFor(testbed.ThreeStores))
				time.Sleep(age)
				data := testbed.MustMarshal(t, lease)
				b.Down(voters[0])
				resumed, err := b.LockerFor(testbed.ThreeStores).Resume(t.Context(), data)
				if err != nil {
					t.Fatal(err)
				}
				checkOutlastsItsTTL(t, resumed, lease.Token())
			})
		})
	}
}

func TestNewLeaseIsResumedAfterOneStoreHasFailed(t *testing.T) {
	for name, ahead := range map[string]bool{"equal counters": false, "the spare store is ahead": true} {
		t.Run(name, func(t *testing.T) {
			withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
				lease, voters, spare := acquireYoung(b)
				if ahead {
					testbed.AdvanceCounters(t, b.LockerFor(testbed.ThreeStores))
				}
				b.Inject(testbed.RespondsAfter(10*time.Millisecond), spare)
				checkResumesWithout(b, testbed.MustMarshal(t, lease), voters[0])
			})
		})
	}
}

// The spare store grants the acquisition's request during Marshal, with a token that is too high to count.
func TestNewLeaseWithALateVoteIsResumedAfterOneStoreHasFailed(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
		earlier, _, spare := acquireYoung(b)
		testbed.AdvanceCounters(t, b.LockerFor(testbed.ThreeStores))
		if err := earlier.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		b.Inject(storetest.Always(storetest.Latency(10*time.Millisecond)), spare)
		lease := testbed.Must(t, b.LockerFor(testbed.ThreeStores), "k", quorum.AskOrder(quorum.AllAtOnce))
		checkResumesWithout(b, testbed.MustMarshal(t, lease), (spare+1)%3)
	})
}

func TestNewLeaseIsTransferredWhileItsSpareStoreHangs(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
		lease, _, spare := acquireYoung(b)
		b.Hang(spare)
		checkResumesWithout(b, testbed.MustMarshal(t, lease), spare)
	})
}

// checkResumesWithout fails the test unless the marshaled lease can be resumed and kept while a store is down.
func checkResumesWithout(b *testbed.Bed, data []byte, store int) {
	b.T.Helper()
	time.Sleep(time.Second)
	b.Down(store)
	lease, err := b.LockerFor(testbed.ThreeStores).Resume(b.T.Context(), data)
	if err != nil {
		b.T.Fatal(err)
	}
	if time.Sleep(time.Minute); lease.Err() != nil {
		b.T.Error(lease.Err())
	}
}

// The store has lost the vote during an outage. Its higher counter is no sign of a later holder.
func TestLeaseIsResumedAfterAttemptsAtAStoreThatHasReturned(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
		holder, other := b.View(), b.LockerFor(testbed.ThreeStores)
		lease, voters, _ := acquireYoung(holder)
		testbed.AdvanceCounters(t, other)
		holder.Down(voters[0])
		time.Sleep(time.Minute)
		testbed.AdvanceCounters(t, other)
		if _, err := other.Resume(t.Context(), testbed.MustMarshal(t, lease)); err != nil {
			t.Error(err)
		}
	})
}

// A damaged digit in the marshaled lease must not reach the stores' counters.
func TestDamagedVoteTokenIsRejected(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *testbed.Bed) {
		lease, _, spare := acquireYoung(b)
		other := b.LockerFor(testbed.ThreeStores)
		testbed.AdvanceCounters(t, other)
		time.Sleep(time.Second)
		token := lease.Votes()[spare].Token
		if token <= lease.Token() {
			t.Fatalf("the spare vote has token %d, but the test needs one above %d", token, lease.Token())
		}
		data := bytes.Replace(testbed.MustMarshal(t, lease), fmt.Append(nil, token), fmt.Append(nil, token+1e11), 1)
		if _, err := other.Resume(t.Context(), data); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("Resume = %v, want ErrInvalidOption", err)
		}
	})
}
