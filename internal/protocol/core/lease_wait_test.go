package core_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// A waiter may be admitted before its own goroutine parks it. It must then not park,
// because nobody would admit it again.
func TestAdmittedWaiterDoesNotPark(t *testing.T) {
	l := core.NewLease(core.LeaseConfig{Config: config(1, 0), Wait: -1, BackoffMin: 10 * time.Millisecond, BackoffMax: time.Second})
	l.Admit(0, 0)
	call := l.Calls()[0]
	l.OnResponse(0, 0, call.Seq, core.Response{Outcome: core.Contended, Clean: true})
	if l.Stage() != core.StageWaiting {
		t.Fatalf("stage after a rejection = %v, want waiting", l.Stage())
	}
	l.StartParked(0)
	if next := l.Next(); next > at(time.Second) {
		t.Errorf("the lease retries at %v, want at most 1s", time.Duration(next))
	}
	parked := core.NewLease(core.LeaseConfig{Config: config(1, 0), Wait: -1, BackoffMin: 10 * time.Millisecond, BackoffMax: time.Second})
	parked.StartParked(0)
	if parked.Wake(at(time.Second)); len(parked.Calls()) != 0 {
		t.Error("a parked lease sent a request")
	}
	if parked.Admit(at(time.Second), 0); len(parked.Calls()) != 1 {
		t.Error("an admitted lease sent no request")
	}
}

// One rejection may come from a leftover vote, so a wait that ends with responses outstanding has no result.
func TestWaitTimeoutWithPendingResponsesReportsNoHolder(t *testing.T) {
	for _, order := range []core.Order{core.InOrder, core.FirstThenRest} {
		cfg := core.LeaseConfig{Config: config(5, 0), Wait: 100 * time.Millisecond}
		cfg.Request.Order = order
		l := core.NewLease(cfg)
		l.Start(0)
		for range 2 {
			for _, c := range l.Calls() {
				switch c.Store {
				case 0:
					l.OnResponse(0, 0, c.Seq, core.Response{Outcome: core.Granted, Token: 5})
				case 1:
					l.OnResponse(0, 1, c.Seq, core.Response{Outcome: core.Contended, Clean: true})
				}
			}
		}
		l.Wake(at(100 * time.Millisecond))
		l.Wake(at(time.Second))
		var failures []core.Failure
		for _, n := range l.Notices() {
			if n.Kind == core.NoticeFailed {
				failures = append(failures, n.Failure)
			}
		}
		if len(failures) != 1 || failures[0] != core.FailureNone {
			t.Errorf("order %v: the wait failed with %v, want no reason", order, failures)
		}
	}
}

// A turn notification may arrive before the response that confirms the queue entry. The lease must
// use the turn immediately instead of waiting for the holder's vote to expire.
func TestTurnNotificationBeforeResponse(t *testing.T) {
	cfg := core.LeaseConfig{Config: config(1, 0), Wait: -1, BackoffMin: 10 * time.Millisecond, BackoffMax: time.Second}
	cfg.Queues = true
	l := core.NewLease(cfg)
	l.Start(0)
	take := l.Calls()[0]
	l.Notify(0, 0, core.Wake{Kind: core.WakeStarted})
	l.Notify(at(time.Millisecond), 0, core.Wake{Kind: core.WakeTurn, Counter: 7})
	l.OnResponse(at(2*time.Millisecond), 0, take.Seq, core.Response{Outcome: core.Contended, Ticket: 5, Left: 30 * time.Second})
	for range 20 {
		if calls := l.Calls(); len(calls) > 0 && calls[0].Req.Verb == core.Acquire && calls[0].Req.Wait == core.WaitTake {
			return
		}
		l.Wake(l.Next())
		if l.Next() > at(time.Second) {
			break
		}
	}
	t.Errorf("after a turn notification, the lease retries at %v, want immediately", time.Duration(l.Next()))
}

// With a thousand readers of a key, releases are constant. The remaining readers must not react by
// renewing every second, as a single holder would.
func TestReadersThrottleRenewalsAfterReleases(t *testing.T) {
	for _, row := range []struct {
		readers int
		want    time.Duration
	}{{1, time.Second}, {10, time.Second}, {30, 3 * time.Second}, {1000, 5 * time.Second}} {
		cfg := core.LeaseConfig{Config: config(1, 0), RenewEvery: 5 * time.Second}
		l := core.NewLease(cfg)
		response := core.Response{Outcome: core.Granted, Token: 5, Readers: row.readers}
		l.Start(0)
		l.OnResponse(0, 0, l.Calls()[0].Seq, response)
		l.Extend(0, 1, cfg.Request.TTL)
		l.OnResponse(0, 0, l.Calls()[0].Seq, response)
		l.Notify(0, 0, core.Wake{Kind: core.WakeChanged})
		if next := time.Duration(l.Next()); next != row.want {
			t.Errorf("with %d readers the next renewal is after %v, want %v", row.readers, next, row.want)
		}
	}
}

// Full jitter: the pause after attempt n is random between zero and the smaller of
// min<<(n-1) and max.
func TestBackoffBounds(t *testing.T) {
	const low, high = 10 * time.Millisecond, time.Second
	var shortest, longest [12]time.Duration
	for i := range shortest {
		shortest[i] = time.Hour
	}
	for seed := range uint64(400) {
		l := core.NewLease(core.LeaseConfig{Config: config(1, 0), Wait: -1, BackoffMin: low, BackoffMax: high, Seed: seed * 7919})
		now := clock.Instant(0)
		l.Start(now)
		for n := range shortest {
			call := l.Calls()[0]
			l.OnResponse(now, call.Store, call.Seq, core.Response{Outcome: core.Contended, Clean: true})
			attempts := l.Quorum().Attempt()
			start := now
			for l.Quorum().Attempt() == attempts { // the lease also wakes up for periodic notices
				now = max(now, l.Next())
				l.Wake(now)
			}
			shortest[n], longest[n] = min(shortest[n], now.Sub(start)), max(longest[n], now.Sub(start))
		}
	}
	for n := range shortest {
		bound := min(low<<n, high)
		if longest[n] >= bound || longest[n] < bound*9/10 || shortest[n] > bound/10 {
			t.Errorf("backoff %d ranged from %v to %v, want nearly the full range from 0 to %v", n+1, shortest[n], longest[n], bound)
		}
	}
}
