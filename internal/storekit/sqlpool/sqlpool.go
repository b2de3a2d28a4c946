// Package sqlpool keeps a store's calls from waiting for the application's queries on a shared *sql.DB. With
// SetMaxOpenConns(10) and ten long queries, a renewal would wait until its lock had expired.
//
// database/sql exposes neither its connector nor its DSN, so only the handle itself can open a connection with the
// application's password, role and hooks. While the handle is full, the store therefore raises its limit by one for each
// connection that it needs, and keeps that connection. The application can still use as many as before.
package sqlpool

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"time"
)

// MaxExtra is the number of connections that a store adds to the application's handle.
const MaxExtra = 4

const recheck = 250 * time.Millisecond // between checks whether unused extra connections are still needed

// Pool is a *sql.DB with extra connections. It has no goroutine, and need not be closed.
type Pool struct {
	*sql.DB
	turns chan struct{}  // holds an element for each call that uses an extra connection
	kept  chan *sql.Conn // the idle extra connections
	timer *time.Timer    // runs shrink
}

// New returns a pool that adds up to extra connections to db.
func New(db *sql.DB, extra int) *Pool {
	p := &Pool{DB: db, turns: make(chan struct{}, extra), kept: make(chan *sql.Conn, extra)}
	p.timer = time.AfterFunc(time.Hour, p.shrink) // exits when the connections are returned
	p.timer.Stop()
	return p
}

// Stats counts unused extra connections as idle.
func (p *Pool) Stats() sql.DBStats {
	stats, kept := p.DB.Stats(), len(p.kept)
	stats.Idle, stats.InUse = stats.Idle+kept, stats.InUse-kept
	return stats
}

// Conn returns a connection. The caller must call done once, instead of closing it.
func (p *Pool) Conn(ctx context.Context) (c *sql.Conn, done func(), err error) {
	if cap(p.turns) == 0 || len(p.kept) == 0 && !p.full() {
		c, err = p.DB.Conn(ctx)
		return c, func() { _ = c.Close() }, err
	}
	select {
	case p.turns <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	if c, err = p.extra(ctx); err != nil {
		<-p.turns
		return nil, nil, err
	}
	return c, func() {
		if closed := c.Raw(func(any) error { return nil }) != nil; closed {
			p.resize(-1)
		} else {
			p.kept <- c
			p.shrink()
		}
		<-p.turns
	}, nil
}

// extra returns a kept connection that passes its driver's test, or a new one.
func (p *Pool) extra(ctx context.Context) (*sql.Conn, error) {
	for c := p.takeKept(); c != nil; c = p.takeKept() {
		if c.Raw(func(raw any) error {
			if r, ok := raw.(driver.SessionResetter); ok && r.ResetSession(ctx) != nil {
				return driver.ErrBadConn // closes c
			}
			return nil
		}) == nil {
			return c, nil
		}
		p.resize(-1)
	}
	// If an extra connection fails, a waiting query can take its place, and keep the handle above its limit until it ends.
	stats := p.DB.Stats()
	surplus := min(max(stats.OpenConnections-stats.MaxOpenConnections, 0), MaxExtra)
	p.resize(1 + surplus)
	c, err := p.DB.Conn(ctx)
	if err != nil {
		surplus++
	}
	p.resize(-surplus)
	return c, err
}

func (p *Pool) takeKept() *sql.Conn {
	select {
	case c := <-p.kept:
		return c
	default:
		return nil
	}
}

// shrink returns the kept connections once the handle is no longer full.
func (p *Pool) shrink() {
	if p.full() && len(p.kept) > 0 {
		p.timer.Reset(recheck)
		return
	}
	for c := p.takeKept(); c != nil; c = p.takeKept() {
		p.resize(-1)
		_ = c.Close()
	}
}

func (p *Pool) full() bool {
	stats := p.DB.Stats()
	return stats.MaxOpenConnections > 0 && stats.InUse >= stats.MaxOpenConnections
}

var resizing sync.Mutex // several stores can share a handle

// resize changes the handle's limit by n, unless the application has removed it.
func (p *Pool) resize(n int) {
	resizing.Lock()
	defer resizing.Unlock()
	if limit := p.DB.Stats().MaxOpenConnections; limit > 0 {
		p.SetMaxOpenConns(max(limit+n, 1))
	}
}
