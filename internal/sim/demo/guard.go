package demo

import "sync"

// claim is the part of a lease that the guard checks.
type claim interface {
	Token() int64
	Err() error
}

// guard checks that no two leases are valid at the same time, and that their tokens increase. A
// worker that a busy machine delays past its TTL has lost the lock, which breaks no guarantee.
type guard struct {
	mu     sync.Mutex
	holder claim // the latest entry; nil before the first
	token  int64
	seen   guardReport
}

// guardReport counts what happened.
type guardReport struct {
	held       int // entries
	overlaps   int // entries while the previous lease was valid
	outOfOrder int // entries with a token that is not above all earlier ones
	lost       int
	outages    int
}

// enter records a new lease, unless it has already ended.
func (g *guard) enter(c claim) (valid bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c.Err() != nil {
		return false
	}
	g.seen.held++
	if g.holder != nil && g.holder.Err() == nil {
		g.seen.overlaps++
	}
	if c.Token() <= g.token {
		g.seen.outOfOrder++
	}
	g.holder, g.token = c, max(g.token, c.Token())
	return true
}

func (g *guard) lost()   { g.count(func(r *guardReport) { r.lost++ }) }
func (g *guard) outage() { g.count(func(r *guardReport) { r.outages++ }) }

func (g *guard) count(add func(*guardReport)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	add(&g.seen)
}

func (g *guard) report() guardReport {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.seen
}
