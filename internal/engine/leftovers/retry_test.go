package leftovers

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/engine/driver"
	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

const (
	ttl       = time.Minute
	roundTrip = time.Millisecond
)

// bed is a Registry and its only store, which is down at first.
type bed struct {
	driver.Transport
	registry *Registry
	template core.Leftovers

	mu                       sync.Mutex
	accepts                  func(key string) bool
	requests, inFlight, peak int
}

func inBed(t *testing.T, test func(*testing.T, *bed)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bed{accepts: func(string) bool { return false }}
		lease := core.NewLease(core.LeaseConfig{Wait: -1, Config: core.Config{
			Rule: core.Majority(1), AttemptTimeout: ttl, CallLimit: time.Second, Request: core.Request{TTL: ttl},
		}})
		lease.Start(0)
		lease.Cancel(0, core.EndCancelled)
		b.template = lease.Leftovers()
		b.registry = New(Config{Stores: 1, Transport: b, Stragglers: new(fanout.Stragglers), Removed: func(string) {}})
		defer time.Sleep(2 * roundTrip)
		defer b.registry.Close()
		test(t, b)
	})
}

func (b *bed) Send(_ context.Context, _ int, r core.Request) driver.Reply {
	b.mu.Lock()
	b.requests, b.inFlight, b.peak = b.requests+1, b.inFlight+1, max(b.peak, b.inFlight+1)
	b.mu.Unlock()
	time.Sleep(roundTrip)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inFlight--
	if b.accepts(r.Key) {
		return driver.Reply{Response: core.Response{Outcome: core.Granted}}
	}
	return driver.Reply{Response: core.Response{Outcome: core.Undelivered}}
}

// recoverExcept makes the store accept every key but one.
func (b *bed) recoverExcept(broken string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.accepts = func(key string) bool { return key != broken }
}

// abandon hands over one release for each of the keys "0" to n-1.
func (b *bed) abandon(n int) {
	for i := range n {
		votes := b.template
		votes.Key = strconv.Itoa(i)
		b.registry.TakeOver(b.registry.Update(nil, votes, true))
	}
}

// traffic returns the number of requests during the next d, and the most that were in flight at once.
func (b *bed) traffic(d time.Duration) (requests, peak int) {
	b.mu.Lock()
	b.requests, b.peak = 0, 0
	b.mu.Unlock()
	time.Sleep(d)
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.requests, b.peak
}

func (b *bed) wantListed(t *testing.T, want int64) {
	t.Helper()
	if got := b.registry.listed.Load(); got != want {
		t.Errorf("%d releases are pending, want %d", got, want)
	}
}

func TestRetriesOfManyLeasesAreBoundedInRate(t *testing.T) {
	const leases = 100_000
	inBed(t, func(t *testing.T, b *bed) {
		b.abandon(leases)
		if requests, _ := b.traffic(20 * time.Second); requests > 25 {
			t.Errorf("a store that was down for 20 s got %d requests", requests)
		}
		b.recoverExcept("")
		if requests, peak := b.traffic(10 * time.Second); requests != leases || peak > maxInFlight {
			t.Errorf("the store then got %d requests, up to %d at once", requests, peak)
		}
		b.wantListed(t, 0)
	})
}

func TestRetriesAreBoundedInMemoryAndTime(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		b.abandon(maxQueued + 100)
		time.Sleep(10 * roundTrip)
		b.wantListed(t, maxQueued)
		time.Sleep(2*ttl + 2*pauseMax)
		b.wantListed(t, 0)
		if requests, _ := b.traffic(ttl); requests > 0 {
			t.Errorf("%d requests were sent for votes that have expired", requests)
		}
	})
}

func TestFailingKeyDoesNotStarveReleasesThatKeepArriving(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		b.abandon(1000)
		time.Sleep(5 * time.Second)
		b.recoverExcept("999")
		for range 100 {
			b.abandon(10)
			b.registry.Hurry("999", 1)
			time.Sleep(100 * time.Millisecond)
		}
		if n := b.registry.listed.Load(); n > 100 {
			t.Errorf("%d releases are pending", n)
		}
	})
}

func TestAwaitedKeyOvertakesTheBacklog(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		for range 40 {
			b.abandon(100)
		}
		time.Sleep(5 * time.Second)
		b.recoverExcept("")
		w := Wait{Key: "99", Mark: b.registry.Mark(), Stores: 1, Limit: 5 * roundTrip, Enough: func(pending core.Mask) bool { return pending == 0 }}
		if !b.registry.Await(t.Context(), w) {
			t.Error("the releases of the key waited for the others")
		}
	})
}

func TestReleaseThatHasNotFailedIsNotDuplicated(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		b.abandon(1)
		b.template.Key = "0"
		b.registry.Update(nil, b.template, false)
		b.recoverExcept("")
		b.registry.Hurry("0", 1)
		time.Sleep(time.Second)
		b.wantListed(t, 1)
	})
}

func TestRememberedReleasesAreBoundedAndNotSent(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		for range maxRemembered + 1 {
			b.registry.Remember(b.registry.Update(nil, b.template, true))
		}
		b.wantListed(t, maxRemembered)
		if requests, _ := b.traffic(2*ttl + 2*sweepInterval); requests > 0 {
			t.Errorf("%d requests were sent", requests)
		}
		b.wantListed(t, 0)
	})
}

func TestCloseStopsTheRetries(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		b.abandon(10)
		synctest.Wait()
		b.registry.Close()
		if requests, _ := b.traffic(ttl); requests > 0 {
			t.Errorf("%d requests were sent after Close", requests)
		}
		b.wantListed(t, 0)
	})
}
