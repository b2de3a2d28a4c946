package membership_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/lockvalue"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// inTwoDeployments runs f with two sets that have the same store names, and a value for the key "k" in each.
// Staging's value has the higher version. wrong is production's set with staging's server c, which responds first.
func inTwoDeployments(t *testing.T, f func(t *testing.T, production, staging *testbed.Bed, wrong *quorum.CombinedStore)) {
	t.Helper()
	inUsedSet(t, func(t *testing.T, production *testbed.Bed) {
		production.ShortLived(func(l *quorum.Locker) { testbed.SaveValue(t, l, "k", "production") })
		time.Sleep(time.Second)
		staging := testbed.NewBed(t, 3, quorum.Consensus(), memstore.Forgetful())
		staging.ShortLived(func(l *quorum.Locker) {
			for range 3 {
				testbed.SaveValue(t, l, "k", "staging")
			}
		})
		for _, s := range append(staging.Spoil, production.Spoil...) {
			s.Pretend(func(l *quorum.Limits) { l.Reach = quorum.ReachCluster }) // leases can be transferred
		}
		production.Set = withOtherC(production, production.Spoil[2])
		production.Inject(storetest.Always(storetest.Latency(time.Millisecond)), 0, 1, 2)
		f(t, production, staging, withOtherC(production, staging.Spoil[2]))
	})
}

func wantValue(t *testing.T, l *quorum.Locker, want string) {
	t.Helper()
	if got, err := l.Value(t.Context(), "k"); got != want || err != nil {
		t.Errorf("Value = %q, %v; want %q", got, err, want)
	}
}

func TestServerOfAnotherDeploymentNeitherSuppliesNorReceivesValues(t *testing.T) {
	inTwoDeployments(t, func(t *testing.T, production, staging *testbed.Bed, wrong *quorum.CombinedStore) {
		before := staging.Entry(2, "k")
		closed := production.LockerOf(wrong)
		closeNow(t, closed)
		wantValue(t, closed, "production")
		wantValue(t, production.LockerOf(wrong), "production")
		lease := testbed.Must(t, production.LockerOf(wrong), "k", quorum.Wait(time.Minute))
		if got, err := lease.Value(t.Context()); got != "production" || err != nil {
			t.Errorf("Lease.Value = %q, %v", got, err)
		}
		for _, text := range []string{"next", ""} {
			time.Sleep(time.Minute) // the earlier verdict expires
			if err := lease.SetValue(t.Context(), text); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(time.Minute)
		if after := staging.Entry(2, "k"); after != before {
			t.Errorf("staging's entry has changed from %q to %q", before, after)
		}
	})
}

func TestJobIsNotSkippedBecauseAnotherDeploymentRanIt(t *testing.T) {
	inTwoDeployments(t, func(t *testing.T, production, staging *testbed.Bed, wrong *quorum.CombinedStore) {
		testbed.RunsTick(t, staging.Locker(), "1")
		l := production.LockerOf(wrong)
		if done, err := l.Ticks(t.Context(), "job"); len(done) > 0 || err != nil {
			t.Errorf("Ticks = %q, %v", done, err)
		}
		if !testbed.RunsTick(t, l, "1", quorum.Wait(time.Minute)) {
			t.Error("the job did not run")
		}
	})
}

func TestRecoveryCopiesNoValueFromAnotherDeployment(t *testing.T) {
	inTwoDeployments(t, func(t *testing.T, production, _ *testbed.Bed, wrong *quorum.CombinedStore) {
		production.Memory[1].Restart(false)
		production.Inject(testbed.OnKey(storetest.VerbValue, "k", storetest.Fail(nil)), 1)
		for range 3 { // b votes again, but lacks the value
			production.Status()
			time.Sleep(time.Minute)
		}
		production.Heal(1)
		l := production.LockerOf(wrong)
		_, _ = l.Inspect(t.Context(), "k")
		closeNow(t, l)
		production.AwaitSpare()
		if entry := production.Entry(1, "k"); !strings.HasSuffix(entry, "production") {
			t.Errorf("the restored entry is %q", entry)
		}
	})
}

func TestChangeRejectsAServerOfAnotherDeployment(t *testing.T) {
	inTwoDeployments(t, func(t *testing.T, production, staging *testbed.Bed, wrong *quorum.CombinedStore) {
		to := production.LockerOf(testbed.MustCombine(t, quorum.Consensus(), production.Spoil[0]))
		_, err := quorum.Change(t.Context(), production.LockerOf(wrong), to, quorum.ChangeDone)
		if !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), "another deployment") {
			t.Fatalf("Change = %v", err)
		}
		if spare := staging.Status().Spare; spare != 1 {
			t.Errorf("staging has %d spare stores", spare)
		}
		if _, err := quorum.Change(t.Context(), production.Locker(), to, quorum.ChangeDone); err != nil {
			t.Fatal(err)
		}
		wantValue(t, to, "production")
	})
}

func TestServerOfAnotherDeploymentRenewsNoLease(t *testing.T) {
	for name, resumed := range map[string]bool{"acquired": false, "resumed": true} {
		t.Run(name, func(t *testing.T) {
			inTwoDeployments(t, func(t *testing.T, production, _ *testbed.Bed, wrong *quorum.CombinedStore) {
				lease := testbed.Must(t, production.LockerOf(wrong), "leader", quorum.Wait(time.Minute))
				time.Sleep(time.Minute)
				if resumed {
					lease = testbed.MustResume(t, production.LockerOf(wrong), testbed.MustMarshal(t, lease))
					time.Sleep(time.Minute)
				}
				if err := lease.Err(); err != nil {
					t.Fatal(err)
				}
				production.Down(1)
				time.Sleep(2 * time.Minute)
				if lease.Err() == nil {
					t.Error("one of production's three stores has kept the lease alive")
				}
			})
		})
	}
}

// failPageReads makes the next n requests for a store's page fail.
func failPageReads(b *testbed.Bed, store int, n int32) {
	var count atomic.Int32
	b.Inject(storetest.On(func(c storetest.Call) bool {
		return c.Request.Key == lockvalue.RosterKey && count.Add(1) <= n
	}, storetest.Fail(nil)), store)
}

func TestServerOfAnotherDeploymentWithAnUnreadablePageExchangesNoValue(t *testing.T) {
	for name, fault := range map[string]func(staging *testbed.Bed){
		"two lost requests":     func(b *testbed.Bed) { failPageReads(b, 2, 2) },
		"slower than CallLimit": func(b *testbed.Bed) { b.Inject(testbed.RoundTripOf(1100*time.Millisecond), 2) },
	} {
		t.Run(name, func(t *testing.T) {
			inTwoDeployments(t, func(t *testing.T, production, staging *testbed.Bed, wrong *quorum.CombinedStore) {
				fault(staging)
				l := production.LockerOf(wrong)
				if got, err := testbed.Must(t, l, "k", quorum.Wait(time.Minute)).Value(t.Context()); got != "production" || err != nil {
					t.Errorf("Lease.Value = %q, %v", got, err)
				}
				lease := testbed.Must(t, l, "new", quorum.Wait(time.Minute))
				for range 3 {
					if err := lease.SetValue(t.Context(), "production"); err != nil {
						t.Fatal(err)
					}
					time.Sleep(5 * time.Second)
				}
				staging.Heal(2)
				if entry := staging.Entry(2, "new"); entry != "" {
					t.Errorf("staging has the entry %q", entry)
				}
			})
		})
	}
}

func TestServerOfAnotherDeploymentReceivesNoValueWhileTheOthersAreDown(t *testing.T) {
	inTwoDeployments(t, func(t *testing.T, production, staging *testbed.Bed, wrong *quorum.CombinedStore) {
		lease := testbed.Must(t, production.LockerOf(wrong), "new", quorum.Wait(time.Minute), quorum.TTL(time.Minute))
		if err := lease.SetValue(t.Context(), "one"); err != nil {
			t.Fatal(err)
		}
		production.Down(0, 1)
		time.Sleep(16 * time.Second) // the earlier verdict expires
		_ = lease.SetValue(t.Context(), "two")
		production.Settle()
		if entry := staging.Entry(2, "new"); entry != "" {
			t.Errorf("staging has the entry %q", entry)
		}
	})
}

func TestValuesAreAvailableAlthoughARoundLacksPages(t *testing.T) {
	for name, fault := range map[string]func(*testbed.Bed, *quorum.Locker){
		"slower than CallLimit": func(b *testbed.Bed, _ *quorum.Locker) { b.Inject(testbed.RoundTripOf(1500*time.Millisecond), 0, 1, 2) },
		"two lost requests": func(b *testbed.Bed, _ *quorum.Locker) {
			b.Down(2)
			failPageReads(b, 0, 2)
			b.Inject(testbed.RoundTripOf(10*time.Millisecond), 1) // both requests then belong to the first round
		},
		"after an outage": func(b *testbed.Bed, l *quorum.Locker) {
			b.Down(1, 2)
			_, _ = l.Value(b.T.Context(), "k")
			b.Heal(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inUsedSet(t, func(t *testing.T, b *testbed.Bed) {
				b.ShortLived(func(l *quorum.Locker) { testbed.SaveValue(t, l, "k", "saved") })
				l := b.Locker()
				fault(b, l)
				wantValue(t, l, "saved")
			})
		})
	}
}

// Without the page of a, b ties with the other deployment's c.
func TestLostPageReadWithAWrongAddressEndsNoLeaseAndFailsNoRead(t *testing.T) {
	inTwoDeployments(t, func(t *testing.T, production, _ *testbed.Bed, wrong *quorum.CombinedStore) {
		l := production.LockerOf(wrong)
		lease := testbed.Must(t, l, "k", quorum.Wait(time.Minute))
		time.Sleep(time.Second)
		failPageReads(production, 0, 1)
		for range 60 {
			time.Sleep(time.Second)
			wantValue(t, l, "production")
		}
		if err := lease.Err(); err != nil {
			t.Error(err)
		}
	})
}
