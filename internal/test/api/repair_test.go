package api_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// These tests check that one failing store of three does not end a lease that lacks a vote.
// repair_replaced_test.go checks that a lease does not use the same means to outlive a later holder.

// withForgetfulStores runs f with three stores that are quarantined after data loss, and whose leases can be marshaled.
func withForgetfulStores(t *testing.T, f func(t *testing.T, b *bed)) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		b.allowHandovers()
		b.useOnce(threeStores)
		f(t, b)
	})
}

// acquireYoung acquires "k", and returns the lease, the two stores that have voted for it, and the third.
func (b *bed) acquireYoung(options ...quorum.Option) (lease *quorum.Lease, voters []int, spare int) {
	b.t.Helper()
	lease = must(b.t, b.lockerFor(threeStores), "k", append(options, quorum.Wait(0))...)
	synctest.Wait()
	for i, v := range lease.Votes() {
		if v.Outcome == quorum.OutcomeGranted {
			voters = append(voters, i)
		} else {
			spare = i
		}
	}
	if len(voters) != 2 {
		b.t.Fatalf("the lease has %d votes, but the test needs 2", len(voters))
	}
	return lease, voters, spare
}

func (b *bed) pretendRetries() {
	for _, s := range b.spoil {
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
	for name, fail := range map[string]func(*bed, int){
		"refuse":    func(b *bed, i int) { b.inject(storetest.Always(refuseConnection), i) },
		"hang":      func(b *bed, i int) { b.hang(i) },
		"data loss": func(b *bed, i int) { b.memory[i].Restart(false) },
	} {
		for when, extendsAtOnce := range map[string]bool{"before the backfill": true, "at the first renewal": false} {
			t.Run(name+" "+when, func(t *testing.T) {
				withForgetfulStores(t, func(t *testing.T, b *bed) {
					holder, other := b.view(), b.lockerFor(threeStores)
					lease, voters, _ := holder.acquireYoung()
					token := lease.Token()
					advanceCounters(t, other)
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
					b.acquireAbove(other, "k", token)
				})
			})
		}
	}
}

func TestLeaseGetsItsSpareVoteAlthoughRequestsMayBeDuplicated(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		b.pretendRetries()
		lease, voters, _ := b.acquireYoung()
		advanceCounters(t, b.lockerFor(threeStores))
		time.Sleep(15 * time.Second)
		b.checkSurvivesOutage(lease, voters[1])
	})
}

func TestTransferredLeaseKeepsItsSpareVote(t *testing.T) {
	for name, age := range map[string]time.Duration{"unproven": time.Second, "proven": 7 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withForgetfulStores(t, func(t *testing.T, b *bed) {
				b.pretendRetries()
				lease, voters, _ := b.acquireYoung()
				advanceCounters(t, b.lockerFor(threeStores))
				time.Sleep(age)
				data := mustMarshal(t, lease)
				b.down(voters[0])
				resumed, err := b.lockerFor(threeStores).Resume(t.Context(), data)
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
			withForgetfulStores(t, func(t *testing.T, b *bed) {
				lease, voters, spare := b.acquireYoung()
				if ahead {
					advanceCounters(t, b.lockerFor(threeStores))
				}
				b.inject(respondsAfter(10*time.Millisecond), spare)
				b.checkResumesWithout(mustMarshal(t, lease), voters[0])
			})
		})
	}
}

// The spare store grants the acquisition's request during Marshal, with a token that is too high to count.
func TestNewLeaseWithALateVoteIsResumedAfterOneStoreHasFailed(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		earlier, _, spare := b.acquireYoung()
		advanceCounters(t, b.lockerFor(threeStores))
		if err := earlier.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		b.inject(storetest.Always(storetest.Latency(10*time.Millisecond)), spare)
		lease := must(t, b.lockerFor(threeStores), "k", quorum.AskOrder(quorum.AllAtOnce))
		b.checkResumesWithout(mustMarshal(t, lease), (spare+1)%3)
	})
}

func TestNewLeaseIsTransferredWhileItsSpareStoreHangs(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		lease, _, spare := b.acquireYoung()
		b.hang(spare)
		b.checkResumesWithout(mustMarshal(t, lease), spare)
	})
}

// checkResumesWithout fails the test unless the marshaled lease can be resumed and kept while a store is down.
func (b *bed) checkResumesWithout(data []byte, store int) {
	b.t.Helper()
	time.Sleep(time.Second)
	b.down(store)
	lease, err := b.lockerFor(threeStores).Resume(b.t.Context(), data)
	if err != nil {
		b.t.Fatal(err)
	}
	if time.Sleep(time.Minute); lease.Err() != nil {
		b.t.Error(lease.Err())
	}
}

// The store has lost the vote during an outage. Its higher counter is no sign of a later holder.
func TestLeaseIsResumedAfterAttemptsAtAStoreThatHasReturned(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		holder, other := b.view(), b.lockerFor(threeStores)
		lease, voters, _ := holder.acquireYoung()
		advanceCounters(t, other)
		holder.down(voters[0])
		time.Sleep(time.Minute)
		advanceCounters(t, other)
		if _, err := other.Resume(t.Context(), mustMarshal(t, lease)); err != nil {
			t.Error(err)
		}
	})
}

func mustMarshal(t *testing.T, lease *quorum.Lease) []byte {
	t.Helper()
	data, err := lease.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// A damaged digit in the marshaled lease must not reach the stores' counters.
func TestDamagedVoteTokenIsRejected(t *testing.T) {
	withForgetfulStores(t, func(t *testing.T, b *bed) {
		lease, _, spare := b.acquireYoung()
		other := b.lockerFor(threeStores)
		advanceCounters(t, other)
		time.Sleep(time.Second)
		token := lease.Votes()[spare].Token
		if token <= lease.Token() {
			t.Fatalf("the spare vote has token %d, but the test needs one above %d", token, lease.Token())
		}
		data := bytes.Replace(mustMarshal(t, lease), fmt.Append(nil, token), fmt.Append(nil, token+1e11), 1)
		if _, err := other.Resume(t.Context(), data); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("Resume = %v, want ErrInvalidOption", err)
		}
	})
}
