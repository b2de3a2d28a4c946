package api_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

// The stores apply the release, and only their responses are lost.
func TestUnacknowledgedReleaseOfAResumedLeaseDoesNotHideLaterHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, ttl := remoteServers(3), quorum.TTL(time.Minute)
		p, other := newLinkedProcess(t, servers, ttl), newLinkedProcess(t, servers, ttl, quorum.Label("other"))
		data, err := must(t, other.Locker, "k").Marshal()
		if err != nil {
			t.Fatal(err)
		}
		resumed, err := p.Resume(t.Context(), data)
		if err != nil {
			t.Fatal(err)
		}
		dropReplies := func(p *linkedProcess) { p.set(storetest.Always(storetest.DropReply(nil))) }
		p.releaseInOutage(t, resumed.Release, dropReplies, 6*time.Second)
		own := must(t, p.Locker, "k")
		time.Sleep(time.Second) // until every store has a vote
		if err := own.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		must(t, other.Locker, "k")
		time.Sleep(45 * time.Second)
		for _, wait := range []time.Duration{0, time.Second} {
			if _, err := p.Acquire(t.Context(), "k", quorum.Wait(wait)); !errors.Is(err, quorum.ErrHeld) {
				t.Errorf("error with Wait(%v) = %v, want ErrHeld", wait, err)
			}
		}
	})
}

func TestCanceledCallDoesNotTurnTheNextWaitIntoAnOutage(t *testing.T) {
	for _, stores := range []int{1, 3, 5} {
		for _, wait := range []time.Duration{350 * time.Millisecond, 450 * time.Millisecond} {
			t.Run(fmt.Sprintf("%d stores/%v", stores, wait), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					servers := storetest.Servers(stores)
					p, other := newLinkedProcess(t, servers, quorum.AskOrder(quorum.AllAtOnce)), newLinkedProcess(t, servers, quorum.Label("other"))
					must(t, p.Locker, "warm-up")
					must(t, other.Locker, "k")
					time.Sleep(time.Second) // until every store has a vote
					p.set(storetest.Always(storetest.LateReply(240 * time.Millisecond)))
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
					defer cancel()
					_, _ = p.TryAcquire(ctx, "k") // it is canceled
					p.set(storetest.Always(storetest.LateReply(120 * time.Millisecond)))
					if _, err := p.Acquire(t.Context(), "k", quorum.Wait(wait)); !errors.Is(err, quorum.ErrHeld) {
						t.Errorf("error = %v, want ErrHeld", err)
					}
				})
			})
		}
	}
}

// The waiter's earlier votes expire during the outage.
func TestWaitReportsTheHolderOnceTheReleaseIsAcknowledged(t *testing.T) {
	for _, stores := range []int{1, 3} {
		t.Run(fmt.Sprintf("%d stores", stores), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers := storetest.Servers(stores)
				p, other := newLinkedProcess(t, servers, quorum.TTL(10*time.Second)), newLinkedProcess(t, servers, quorum.Label("other"))
				p.releaseInOutage(t, must(t, p.Locker, "k").Release, (*linkedProcess).refuse, 12*time.Second)
				must(t, other.Locker, "k")
				_, err := p.Acquire(t.Context(), "k", quorum.Wait(time.Second), quorum.Backoff(time.Second, time.Second))
				if !errors.Is(err, quorum.ErrHeld) {
					t.Errorf("error = %v, want ErrHeld", err)
				}
			})
		})
	}
}

// One store has missed the release of another client, and the others have the votes of a canceled call.
func TestStaleVoteOfAnotherClientInOneStoreIsNotAHolder(t *testing.T) {
	for stale := range 3 {
		t.Run(fmt.Sprintf("store %d", stale), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers, all := storetest.Servers(3), quorum.AskOrder(quorum.AllAtOnce)
				p, other := newLinkedProcess(t, servers, all), newLinkedProcess(t, servers, all, quorum.Label("other"))
				must(t, p.Locker, "warm-up")
				lease := must(t, other.Locker, "k")
				time.Sleep(time.Second) // until every store has a vote
				other.links[stale].Set(storetest.Always(storetest.Fail(nil)))
				if err := lease.Release(t.Context()); err != nil {
					t.Fatal(err)
				}
				p.set(storetest.On(storetest.Verbs(storetest.VerbRelease), storetest.Latency(250*time.Millisecond)), distantRoundTrip())
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
				defer cancel()
				if _, err := p.TryAcquire(ctx, "k"); !errors.Is(err, context.DeadlineExceeded) {
					t.Fatalf("the canceled call returned %v", err)
				}
				p.set()
				p.links[(stale+1)%3].Set(distantRoundTrip())
				if _, err := p.TryAcquire(t.Context(), "k"); errors.Is(err, quorum.ErrHeld) {
					t.Errorf("nobody holds the lock, but the error is %v", err)
				}
			})
		})
	}
}

// A hung store never acknowledges a rollback, so it always seems to have a leftover vote.
func TestSingleAttemptAwaitsNoRollbackThatWouldHelpOnlyWithAHungStore(t *testing.T) {
	for hung := range 3 {
		for _, late := range []int{(hung + 1) % 3, (hung + 2) % 3} {
			synctest.Test(t, func(t *testing.T) {
				servers := storetest.Servers(3)
				p := newLinkedProcess(t, servers)
				defer p.set()
				must(t, newLinkedProcess(t, servers).Locker, "k")
				time.Sleep(time.Second) // until every store has a vote
				p.set(shortRoundTrip())
				p.links[hung].Set(storetest.Always(storetest.Hang()))
				_, _ = p.TryAcquire(t.Context(), "k", quorum.AskOrder(quorum.AllAtOnce)) // reaches the hung store
				time.Sleep(2 * time.Second)

				const delay = 500 * time.Millisecond
				p.links[late].Set(storetest.Always(storetest.LateReply(delay)))
				ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
				defer cancel()
				_, _ = p.TryAcquire(ctx, "k") // its rollback waits for the late reply
				p.links[late].Set(shortRoundTrip())

				begin := time.Now()
				_, err := p.TryAcquire(t.Context(), "k")
				if took := time.Since(begin); !errors.Is(err, quorum.ErrHeld) || took > delay/2 {
					t.Errorf("store %d hangs and %d is late: TryAcquire = %v after %v of virtual time", hung, late, err, took)
				}
			})
		}
	}
}

// The stores have recovered, but the client still considers them unhealthy.
func TestStaleVoteOfAnotherClientIsNotAHolderJustAfterAnOutage(t *testing.T) {
	for _, stores := range []int{3, 5} {
		for _, order := range []quorum.Order{quorum.QuorumAtOnce, quorum.AllAtOnce} {
			for stale := range stores {
				t.Run(fmt.Sprintf("%v/store %d of %d", order, stale, stores), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						servers := storetest.Servers(stores)
						p, other := newLinkedProcess(t, servers, quorum.AskOrder(order)), newLinkedProcess(t, servers)
						defer other.set()
						lease := must(t, other.Locker, "k")
						time.Sleep(time.Second) // until every store has a vote
						other.links[stale].Set(storetest.Always(storetest.Fail(nil)))
						_ = lease.Release(t.Context()) // that store keeps its vote
						lease = must(t, p.Locker, "k")
						time.Sleep(time.Second)
						p.releaseInOutage(t, lease.Release, (*linkedProcess).refuse, 50*time.Millisecond)
						for i, link := range p.links {
							link.Set(storetest.Always(storetest.Latency(time.Duration(20+i) * 100 * time.Microsecond)))
						}
						must(t, p.Locker, "k", quorum.Wait(0))
					})
				})
			}
		}
	}
}

// One store acknowledges the rollback after it has rejected the waiter, and another not at all during the wait.
func TestWaiterDoesNotTakeAPartlyAcknowledgedRollbackForAnotherOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newLinkedProcess(t, storetest.Servers(3))
		must(t, p.Locker, "warm-up")
		p.abandonWithSlowRollback(t, 277*time.Millisecond, 235*time.Millisecond, 121*time.Millisecond)
		time.Sleep(43 * time.Millisecond)
		for i, roundTrip := range []time.Duration{10 * time.Millisecond, 3 * time.Millisecond, time.Millisecond} {
			p.links[i].Set(roundTripOf(roundTrip))
		}
		if _, err := p.Acquire(t.Context(), "k", quorum.Wait(24*time.Millisecond)); errors.Is(err, quorum.ErrHeld) {
			t.Errorf("nobody holds the lock, but the error is %v", err)
		}
	})
}

func roundTripOf(d time.Duration) storetest.Rule {
	return storetest.Always(storetest.Latency(d/2), storetest.LateReply(d/2))
}

// abandonWithSlowRollback cancels an attempt on "k" that the stores have granted. Each store has its own
// delay, or keeps its rules if that is 0.
func (p *linkedProcess) abandonWithSlowRollback(t *testing.T, delays ...time.Duration) {
	t.Helper()
	time.Sleep(time.Second) // until earlier requests have ended
	for i, link := range p.links {
		if delays[i] > 0 {
			link.Set(storetest.On(releasesKey("k"), storetest.Latency(delays[i])), roundTripOf(2*time.Millisecond))
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Microsecond)
	defer cancel()
	if _, err := p.TryAcquire(ctx, "k"); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("the canceled call returned %v", err)
	}
}

// forFaultyPairs runs f in a bubble for each choice of a store that is down and another that is slow. delays
// is the argument for abandonWithSlowRollback.
func forFaultyPairs(t *testing.T, f func(t *testing.T, down int, delays []time.Duration)) {
	for down := range 3 {
		for _, slow := range []int{(down + 1) % 3, (down + 2) % 3} {
			delays := []time.Duration{2 * time.Millisecond, 2 * time.Millisecond, 2 * time.Millisecond}
			delays[down], delays[slow] = 0, 900*time.Millisecond
			t.Run(fmt.Sprintf("%d down/%d slow", down, slow), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { f(t, down, delays) })
			})
		}
	}
}

func TestWaiterDoesNotTakeItsRollbackForAnotherOwnerWhileAStoreHangs(t *testing.T) {
	forFaultyPairs(t, func(t *testing.T, down int, delays []time.Duration) {
		p := newLinkedProcess(t, storetest.Servers(3))
		defer p.set()
		p.links[down].Set(storetest.Always(storetest.Hang()))
		must(t, p.Locker, "reaches the hung store", quorum.AskOrder(quorum.AllAtOnce))
		p.abandonWithSlowRollback(t, delays...)
		if _, err := p.Acquire(t.Context(), "k", quorum.Wait(200*time.Millisecond)); !errors.Is(err, quorum.ErrNoQuorum) {
			t.Errorf("error = %v, want ErrNoQuorum", err)
		}
	})
}

func TestWaiterRepeatsAFailedRollbackInARecoveredStore(t *testing.T) {
	forFaultyPairs(t, func(t *testing.T, down int, delays []time.Duration) {
		servers := storetest.Servers(3)
		p := newLinkedProcess(t, servers, quorum.AskOrder(quorum.AllAtOnce))
		must(t, p.Locker, "warm-up")
		p.links[down].Set(storetest.Always(storetest.Fail(nil)))
		p.abandonWithSlowRollback(t, delays...)
		time.Sleep(1800 * time.Millisecond) // until the retries have slowed down
		p.abandonWithSlowRollback(t, delays...)
		p.set(roundTripOf(2 * time.Millisecond))
		p.links[down].Set(roundTripOf(6 * time.Millisecond))
		must(t, newLinkedProcess(t, servers).Locker, "k")
		if _, err := p.Acquire(t.Context(), "k", quorum.Wait(100*time.Millisecond)); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("error = %v, want ErrHeld", err)
		}
	})
}

// The store rejects the request after its wait has ended, so the rollback removes only a queue entry.
func TestSlowRemovalOfAQueueEntryDoesNotTurnTheNextWaitIntoAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := storetest.Servers(1)
		p := newLinkedProcess(t, servers)
		must(t, newLinkedProcess(t, servers).Locker, "k")
		p.set(storetest.On(releasesKey("k"), storetest.Latency(900*time.Millisecond)), distantRoundTrip())
		_, _ = p.Acquire(t.Context(), "k", quorum.Wait(30*time.Millisecond))
		if _, err := p.Acquire(t.Context(), "k", quorum.Wait(300*time.Millisecond)); !errors.Is(err, quorum.ErrHeld) {
			t.Errorf("error = %v, want ErrHeld", err)
		}
	})
}

func TestSlowRollbackInNestedSetsDoesNotHideTheirHolder(t *testing.T) {
	for _, firstWait := range []time.Duration{time.Millisecond, 100 * time.Millisecond} {
		inNestedBubble(t, func(t *testing.T, b *bed) {
			must(t, b.locker(), "k", quorum.AskOrder(quorum.AllAtOnce))
			waiter := b.locker()
			must(t, waiter, "warm-up")
			b.settle()
			for _, s := range b.spoil {
				s.Set(storetest.On(releasesKey("k"), storetest.Latency(900*time.Millisecond)), roundTripOf(20*time.Millisecond))
				defer s.Set()
			}
			_, _ = waiter.Acquire(t.Context(), "k", quorum.Wait(firstWait))
			if _, err := waiter.Acquire(t.Context(), "k", quorum.Wait(300*time.Millisecond)); !errors.Is(err, quorum.ErrHeld) {
				t.Errorf("after a wait of %v: error = %v, want ErrHeld", firstWait, err)
			}
		})
	}
}

func TestFailedRollbackIsRetriedInNestedSetsThatAnotherOwnerHadWon(t *testing.T) {
	inNestedBubble(t, func(t *testing.T, b *bed) {
		setNode := func(n int, rules ...storetest.Rule) {
			for z := range 3 {
				b.zone(z)[n].Set(rules...)
			}
		}
		holder, loser := b.locker(), b.locker()
		down := storetest.Always(storetest.Fail(quorum.Undelivered(errDown)))
		setNode(0, down)
		lease := must(t, holder, "k", quorum.AskOrder(quorum.AllAtOnce), quorum.TTL(time.Minute))
		b.settle()
		for n := range nodes {
			setNode(n, storetest.On(releasesKey("k"), storetest.Fail(nil)), shortRoundTrip())
		}
		_, _ = loser.TryAcquire(t.Context(), "k", quorum.AskOrder(quorum.AllAtOnce), quorum.TTL(time.Minute))
		time.Sleep(6 * time.Second) // beyond ReleaseLimit
		for n := range nodes {
			setNode(n)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		if n := b.storesHolding("k"); n != 0 {
			t.Errorf("%d stores still have a vote", n)
		}
	})
}
