package mysqlstore

import (
	"errors"
	"fmt"
	"time"
)

// This file shrinks the pool to the connections that the server allows. With MAX_USER_CONNECTIONS 4, twelve of 16
// concurrent requests would fail to log in. Each of them instead keeps its turn out of use for a few seconds, and
// queues for another. The four open connections then serve all requests.

const (
	// withholdFor is how long the store does without a connection that the server has refused.
	withholdFor = 3 * time.Second
	// shareFor is how long after a refusal the store keeps fewer idle connections.
	shareFor = time.Minute
)

// errTurnWithheld means that a request has sent nothing, and can wait for one of the store's other connections.
var errTurnWithheld = errors.New("no further connection is available")

// Connections implements [kvstore.Pool].
func (p *pool) Connections() int { return cap(p.turns) - int(p.withheld.Load()) }

// endTurn passes on the turn of a request that ended with err. If the server had no connection for it, the
// turn is withheld for a while instead, so the store shrinks to the connections that it has. The last turn
// is never withheld.
func (p *pool) endTurn(s *session, err error) error {
	refused := !s.connected.Load() && lacksConnections(err)
	p.sizing.Lock()
	defer p.sizing.Unlock()
	p.limitIdle(refused)
	if !refused || p.Connections() == 1 {
		<-p.turns
		return err
	}
	p.withheld.Add(1)
	time.AfterFunc(withholdFor, func() { // exits without blocking
		p.sizing.Lock()
		defer p.sizing.Unlock()
		p.withheld.Add(-1)
		<-p.turns
	})
	return fmt.Errorf("%w: %w", errTurnWithheld, err)
}

// limitIdle makes an owned pool keep only half of its connections while they are scarce, so that other
// clients of the account can log in. p.sizing must be held.
func (p *pool) limitIdle(refused bool) {
	switch {
	case !p.owned:
		return
	case refused:
		p.refused, p.maxIdle = time.Now(), min(p.maxIdle, max(1, p.db.Stats().OpenConnections/2))
	case p.maxIdle < cap(p.turns) && time.Since(p.refused) > shareFor:
		p.maxIdle = cap(p.turns)
	default:
		return
	}
	p.db.SetMaxIdleConns(p.maxIdle)
}
