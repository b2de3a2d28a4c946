package mysqlstore

import (
	"context"
	"database/sql"
	"time"
)

// This file shrinks the pool to the connections that the server allows. With MAX_USER_CONNECTIONS 4, the four open
// connections serve all requests. The store then sends fewer at a time, so that a renewal does not queue behind them all.

const (
	// shrinkFor is how long after a refusal the store counts only on the connections that it had.
	shrinkFor = 3 * time.Second
	// shareFor is how long after a refusal the store keeps fewer idle connections.
	shareFor = time.Minute
)

// Connections implements [kvstore.Pool].
func (p *pool) Connections() int {
	if r := p.refused.Load(); r != nil && time.Since(r.at) < shrinkFor {
		return max(r.open, 1)
	}
	return cap(p.turns)
}

// refusal records that the server had no connection for the store.
type refusal struct {
	at   time.Time
	open int // the connections of the pool at that time
}

// take returns an idle or new connection. It makes an owned pool keep only half of its connections while they are
// scarce, so that other clients of the account can log in.
func (p *pool) take(ctx context.Context) (*sql.Conn, func(), error) {
	dials, began := p.db.Usage().Idle == 0, time.Now()
	conn, done, err := p.db.Conn(ctx)
	if dials && err == nil {
		p.uses.noteRoundTrip(time.Since(began) / handshakeRoundTrips)
	}
	p.sizing.Lock()
	defer p.sizing.Unlock()
	maxIdle := p.maxIdle
	if lacksConnections(err) {
		open := min(p.db.Stats().OpenConnections, cap(p.turns))
		p.refused.Store(&refusal{time.Now(), open})
		maxIdle = min(maxIdle, max(open/2, 1))
	} else if r := p.refused.Load(); r != nil && time.Since(r.at) > shareFor {
		maxIdle = cap(p.turns)
	}
	if p.owned && maxIdle != p.maxIdle {
		p.maxIdle = maxIdle
		p.db.SetMaxIdleConns(maxIdle)
	}
	return conn, done, err
}
