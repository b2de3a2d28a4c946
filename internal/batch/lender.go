package batch

import (
	"context"
	"sync"
	"time"
)

// Lender lends a store's idle connection to one [Lane] at a time. A request that would have used that
// connection waits for it, which is faster than opening another. It is safe for concurrent use.
type Lender struct {
	// Stats counts the store's connections. It must not block.
	Stats func() (idle, busy int)

	mu        sync.Mutex
	loan      context.Context // done once the connection is returned or overdue; nil once it is returned
	reclaimed bool            // a request is about to take the connection
}

// lend starts a loan that is overdue after d. It returns nil if no connection is available.
func (l *Lender) lend(d time.Duration) (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if idle, _ := l.Stats(); idle == 0 || l.loan != nil || l.reclaimed {
		return nil
	}
	loan, cancel := context.WithTimeout(context.Background(), d)
	l.loan = loan
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.loan = nil
		cancel()
	}
}

// Reclaim precedes each request for a connection. If a lane has both of the store's connections, it waits
// until the loan has ended or is overdue. Nothing is lent again until done is called. Only one request
// waits, because any others need new connections in any case.
func (l *Lender) Reclaim(ctx context.Context) (done func()) {
	l.mu.Lock()
	if l.loan == nil || l.reclaimed || !l.laneHasAll() {
		l.mu.Unlock()
		return func() {}
	}
	l.reclaimed = true
	ended := l.loan.Done()
	l.mu.Unlock()
	select {
	case <-ended:
	case <-ctx.Done():
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.reclaimed = false
	}
}

func (l *Lender) laneHasAll() bool {
	idle, busy := l.Stats()
	return idle == 0 && busy <= 2
}
