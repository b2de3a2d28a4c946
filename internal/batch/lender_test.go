package batch

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const poolRoundTrip = 10 * time.Millisecond

// growingPool opens a connection whenever none is idle. Its lane's requests are their own durations.
type growingPool struct {
	lane     Lane[time.Duration, struct{}]
	calls    sync.WaitGroup
	checkout time.Duration // how long a request needs to take a connection

	mu         sync.Mutex
	open, busy int
}

func newGrowingPool(t *testing.T, open int) *growingPool {
	p := &growingPool{open: open}
	p.lane = Lane[time.Duration, struct{}]{
		MaxSize: 100, Timeout: time.Second, RoundTrip: poolRoundTrip, Idle: &Lender{Stats: p.stats},
		HasSpare:   func() bool { return true },
		Compatible: func(_, _ time.Duration) bool { return true },
		Send:       func(ctx context.Context, calls []*Call[time.Duration, struct{}]) { p.use(ctx, calls[0].Request) },
	}
	t.Cleanup(p.calls.Wait)
	return p
}

func (p *growingPool) stats() (idle, busy int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.open - p.busy, p.busy
}

func (p *growingPool) addBusy(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy += n
	p.open = max(p.open, p.busy)
}

// use occupies a connection for d, and returns how long it has waited for it.
func (p *growingPool) use(ctx context.Context, d time.Duration) time.Duration {
	began := time.Now()
	p.lane.Idle.Reserve(ctx, time.Second)
	waited := time.Since(began)
	time.Sleep(p.checkout)
	p.addBusy(1)
	p.lane.Idle.Done()
	time.Sleep(d)
	p.addBusy(-1)
	return waited
}

// poll starts a waiter's request that takes d.
func (p *growingPool) poll(t *testing.T, key string, d time.Duration) {
	ctx := WithOrigin(t.Context(), Origin{Caller: new(Caller), WaitEnded: t.Context().Done()})
	p.calls.Go(func() { _, _ = p.lane.Do(ctx, key, d) })
	synctest.Wait()
}

func TestWaiterPassesABlockedPollOnAnIdleConnection(t *testing.T) {
	for name, c := range map[string]struct {
		open     int
		keys     []string
		inFlight int
	}{
		"an idle connection":       {2, []string{"a", "b"}, 2},
		"no idle connection":       {1, []string{"a", "b"}, 1},
		"many idle connections":    {9, []string{"a", "b", "c"}, 2},
		"the same key":             {2, []string{"a", "a"}, 1},
		"the same key and another": {2, []string{"a", "a", "b"}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newGrowingPool(t, c.open)
				for _, key := range c.keys {
					p.poll(t, key, time.Second)
				}
				if _, busy := p.stats(); busy != c.inFlight {
					t.Errorf("%d requests are in flight, want %d", busy, c.inFlight)
				}
			})
		})
	}
}

func TestRenewalsGetTheLentConnectionWhilePollsKeepArriving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newGrowingPool(t, 2)
		for i := range 1000 {
			p.poll(t, fmt.Sprint(i), poolRoundTrip)
			if i%37 == 5 {
				p.calls.Go(func() {
					if waited := p.use(t.Context(), poolRoundTrip); waited > poolRoundTrip {
						t.Errorf("a renewal waited for %v, want at most a round trip", waited)
					}
				})
			}
			time.Sleep(1001 * time.Microsecond)
		}
		p.calls.Wait()
		if open, _ := p.stats(); open != 2 {
			t.Errorf("the pool has %d connections, want 2", open)
		}
	})
}

func TestRenewalStopsWaitingForAStalledLoan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newGrowingPool(t, 2)
		p.poll(t, "a", time.Second)
		p.poll(t, "b", time.Second)
		p.calls.Go(func() {
			if waited, want := p.use(t.Context(), 0), Stalled(time.Second); waited != want {
				t.Errorf("the first renewal waited for %v, want %v", waited, want)
			}
		})
		synctest.Wait()
		if waited := p.use(t.Context(), time.Second); waited != 0 {
			t.Errorf("the second renewal waited for %v, want no wait", waited)
		}
		p.calls.Wait()
	})
}

func TestRenewalBesideTwoPollsOpensNoConnection(t *testing.T) {
	for name, c := range map[string]struct {
		order          []string
		checkout, took time.Duration
	}{
		"slow server":                 {[]string{"a", "b", "renewal"}, 0, 10 * poolRoundTrip},
		"simultaneous, renewal first": {[]string{"renewal", "a", "b"}, time.Microsecond, poolRoundTrip},
		"simultaneous, renewal last":  {[]string{"a", "b", "renewal"}, time.Microsecond, poolRoundTrip},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newGrowingPool(t, 2)
				p.checkout = c.checkout
				for _, request := range c.order {
					if request == "renewal" {
						p.calls.Go(func() { p.use(t.Context(), c.took) })
						synctest.Wait()
					} else {
						p.poll(t, request, c.took)
					}
				}
				p.calls.Wait()
				if open, _ := p.stats(); open != 2 {
					t.Errorf("the pool has %d connections, want 2", open)
				}
			})
		})
	}
}

func TestLaneLeavesAnIdleConnectionThatOthersNeed(t *testing.T) {
	for name, prepare := range map[string]func(context.Context, *growingPool){
		"claimed":           func(ctx context.Context, p *growingPool) { p.lane.ClaimSecond(ctx) },
		"lent to another":   func(_ context.Context, p *growingPool) { p.lane.Idle.lend() },
		"kept by the store": func(_ context.Context, p *growingPool) { p.lane.HasSpare = func() bool { return false } },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newGrowingPool(t, 2)
				prepare(t.Context(), p)
				p.poll(t, "a", poolRoundTrip)
				p.poll(t, "b", poolRoundTrip)
				if _, busy := p.stats(); busy != 1 {
					t.Errorf("%d requests are in flight, want 1", busy)
				}
			})
		})
	}
}

func TestCanceledRequestDoesNotWaitForALoan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newGrowingPool(t, 2)
		p.poll(t, "a", time.Second)
		p.poll(t, "b", time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if waited := p.use(ctx, 0); waited != 0 {
			t.Errorf("the request waited for %v, want no wait", waited)
		}
	})
}

// The borrower itself waits if another request has taken the idle connection first.
func TestWaitForALoanEndsWhenAnyConnectionIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newGrowingPool(t, 2)
		p.poll(t, "a", time.Second)
		endLoan := p.lane.Idle.lend()
		defer endLoan()
		p.calls.Go(func() { p.use(t.Context(), poolRoundTrip) })
		synctest.Wait()
		if waited := p.use(t.Context(), 0); waited > 2*poolRoundTrip {
			t.Errorf("the borrower waited for %v, although a connection was idle after %v", waited, poolRoundTrip)
		}
	})
}
