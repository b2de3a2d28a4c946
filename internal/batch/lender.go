package batch

import (
	"context"
	"sync"
	"time"
)

// Lender lends a store's idle connection to one [Lane] at a time. A request that needs that connection
// waits briefly for it instead of opening another. It is safe for concurrent use.
type Lender struct {
	// Stats counts the store's connections. It must not block.
	Stats func() (idle, busy int)

	mu       sync.Mutex
	loan     *loan // nil if nothing is lent
	reserved int   // connections that requests are about to take, which Stats may still count as idle
}

// idlePoll is the interval of checks for an idle connection, whose return a pool does not signal.
const idlePoll = 5 * time.Millisecond

type loan struct {
	began   time.Time
	ended   chan struct{}
	awaited bool // only one request waits, because the lane returns only one connection
}

// lend starts a loan, or returns nil if no connection is available.
func (l *Lender) lend() (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if idle, _ := l.Stats(); idle <= l.reserved || l.loan != nil {
		return nil
	}
	l.loan = &loan{began: time.Now(), ended: make(chan struct{})}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		close(l.loan.ended)
		l.loan = nil
	}
}

// Reserve precedes each request for a connection. If a loan would make the store open a third one, it
// waits until a connection is free, or the loan is [Stalled] for a request with the given timeout. Giving up
// sooner would help if both connections were dead, but connecting to a slow server takes longer than waiting.
func (l *Lender) Reserve(ctx context.Context, timeout time.Duration) {
	awaited := l.addReservation()
	if awaited == nil {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, awaited.began.Add(Stalled(timeout)))
	defer cancel()
	for idle := 0; idle == 0; idle, _ = l.Stats() {
		select {
		case <-awaited.ended:
			return
		case <-ctx.Done():
			return
		case <-time.After(idlePoll):
		}
	}
}

// addReservation returns the loan for which the request must wait, or nil.
func (l *Lender) addReservation() *loan {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reserved++
	if l.loan == nil || l.loan.awaited {
		return nil
	}
	idle, busy := l.Stats()
	if needsThird := idle < l.reserved && idle+busy == 2; !needsThird {
		return nil
	}
	l.loan.awaited = true
	return l.loan
}

// Done follows each call to Reserve, once the request has a connection or has failed.
func (l *Lender) Done() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reserved--
}
