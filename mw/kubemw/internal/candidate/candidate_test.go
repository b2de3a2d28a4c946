package candidate

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

const ttl = 15 * time.Second

// withLeader runs f in virtual time with two candidates, of which a leads.
func withLeader(t *testing.T, f func(t *testing.T, a, b *Candidate)) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New("memory", memstore.WithClock(clock.Go()))
		replica := func(identity string) *Candidate {
			locks, err := quorum.New(store, quorum.WithClock(clock.Go()))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = locks.Close(context.Background()) }) // fails if the test let a lease expire
			return &Candidate{Locks: locks, Key: "operator", Identity: identity}
		}
		a, b := replica("a"), replica("b")
		wantLeader(t, a, nil)
		if err := a.Acquire(t.Context(), ttl); err != nil {
			t.Fatal(err)
		}
		a.Leads = true
		f(t, a, b)
	})
}

func wantLeader(t *testing.T, c *Candidate, want *Leader) {
	t.Helper()
	if got, err := c.Leader(t.Context()); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("Leader on %s = %+v, %v; want %+v", c.Identity, got, err, want)
	}
}

func TestLeaderExtendsAndReleases(t *testing.T) {
	withLeader(t, func(t *testing.T, a, b *Candidate) {
		for range 4 {
			time.Sleep(ttl / 2)
			if err := a.Extend(t.Context(), ttl); err != nil {
				t.Fatal(err)
			}
		}
		wantLeader(t, a, &Leader{Identity: "a", Self: true})
		wantLeader(t, b, &Leader{Identity: "a"})
		if err := b.Acquire(t.Context(), ttl); !errors.Is(err, quorum.ErrHeld) {
			t.Fatalf("Acquire while another candidate leads = %v, want ErrHeld", err)
		}
		if err := a.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantLeader(t, b, nil)
	})
}

// The elector steps down on its own timers, so a margin would only shorten the outage that it survives.
func TestLockersMarginDoesNotShortenTheLease(t *testing.T) {
	withLeader(t, func(t *testing.T, _, b *Candidate) {
		if err := b.Locks.Configure(quorum.Margin(ttl / 3)); err != nil {
			t.Fatal(err)
		}
		b.Key = "another operator"
		if err := b.Acquire(t.Context(), ttl); err != nil {
			t.Fatal(err)
		}
		time.Sleep(ttl * 3 / 4)
		if err := b.Extend(t.Context(), ttl); err != nil {
			t.Fatalf("Extend before the elector's deadline = %v", err)
		}
	})
}

func TestLeaderFailsUntilAnExpiredLeaderStepsDown(t *testing.T) {
	withLeader(t, func(t *testing.T, a, b *Candidate) {
		time.Sleep(2 * ttl)
		wantLeader(t, b, nil)
		if _, err := a.Leader(t.Context()); !errors.Is(err, quorum.ErrLost) {
			t.Fatalf("Leader after the lease expired = %v, want ErrLost", err)
		}
		a.Leads = false
		wantLeader(t, a, nil)
	})
}

// The elector renews its lease itself, so the advice for automatic renewal does not apply.
func TestLeaseDurationAboveMaxTTLIsExplained(t *testing.T) {
	withLeader(t, func(t *testing.T, _, b *Candidate) {
		err := b.Acquire(t.Context(), 137*time.Second)
		if !errors.Is(err, quorum.ErrInvalidTTL) {
			t.Fatalf("Acquire = %v, want ErrInvalidTTL", err)
		}
		for text, want := range map[string]bool{"no replica can ever be elected": true, "LeaseDuration": true, "raise MaxTTL": true, "automatically": false} {
			if strings.Contains(err.Error(), text) != want {
				t.Errorf("%q mentions %q: %t, want %t", err, text, !want, want)
			}
		}
	})
}

func TestShutdownDuringRenewalStillReleases(t *testing.T) {
	withLeader(t, func(t *testing.T, a, b *Candidate) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := a.Extend(ctx, ttl); !errors.Is(err, context.Canceled) {
			t.Fatalf("Extend = %v, want context.Canceled", err)
		}
		if err := a.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantLeader(t, b, nil)
	})
}

func TestLeaseDurationBelowOneSecondIsExplained(t *testing.T) {
	withLeader(t, func(t *testing.T, _, b *Candidate) {
		if err := b.Acquire(t.Context(), 0); err == nil || !strings.Contains(err.Error(), "no replica can ever be elected") {
			t.Errorf("Acquire = %v, want an error that says that nobody can be elected", err)
		}
	})
}

func TestRenewalCountsOnlyIfTheLeaseOutlastsTheElector(t *testing.T) {
	const s = time.Second
	for _, row := range []struct {
		name                            string
		ttl, renewDeadline, retryPeriod time.Duration
		delay                           time.Duration
		counts, covered                 bool
	}{
		{"slow", ttl, 10 * s, 2 * s, 2500 * time.Millisecond, true, true},
		{"too slow", ttl, 10 * s, 2 * s, 3 * s, false, false},
		{"too slow for a longer RetryPeriod", ttl, 10 * s, 3 * s, 2500 * time.Millisecond, false, false},
		{"timers beyond LeaseDuration", 30 * s, 25 * s, 10 * s, s, true, true},
		{"timers beyond MaxTTL", 60 * s, 50 * s, 15 * s, s, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			locks, network := storetest.NewProcess(t, storetest.Servers(1), quorum.CallLimit(4*s))
			c := &Candidate{Locks: locks, Key: "operator", Identity: "a"}
			if err := c.Acquire(t.Context(), row.ttl); err != nil {
				t.Fatal(err)
			}
			c.Leads = true
			renew := func() error {
				ctx, cancel := context.WithTimeout(t.Context(), row.renewDeadline)
				defer cancel()
				return c.Extend(ctx, row.ttl)
			}
			if err := renew(); err != nil {
				t.Fatalf("%s: first renewal: %v", row.name, err)
			}
			time.Sleep(row.retryPeriod)
			network[0].Set(storetest.Always(storetest.LateReply(row.delay)))
			if err := renew(); (err == nil) != row.counts {
				t.Errorf("%s: Extend = %v, want success: %t", row.name, err, row.counts)
			}
			if left := c.lease.Remaining(); row.covered && left < row.retryPeriod+row.renewDeadline {
				t.Errorf("%s: the lease ends in %v, before the elector steps down", row.name, left)
			}
			network[0].Set()
		})
	}
}

func TestTooSlowAcquisitionDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, network := storetest.NewProcess(t, storetest.Servers(1), quorum.CallLimit(7*time.Second))
		network[0].Set(storetest.On(storetest.Verbs(storetest.VerbAcquire), storetest.LateReply(6*time.Second)))
		c := &Candidate{Locks: locks, Key: "operator", Identity: "a"}
		if err := c.Acquire(t.Context(), ttl); !errors.Is(err, errTooSlow) {
			t.Errorf("Acquire = %v, want errTooSlow", err)
		}
		wantLeader(t, c, nil)
	})
}
