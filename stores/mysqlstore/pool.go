package mysqlstore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/sqlpool"
)

const (
	// maxConnections is the most that a store uses at a time, including those of abandoned requests.
	maxConnections = 16
	// connectionLifetime applies to an owned pool. It follows DNS changes, and precedes most idle timeouts.
	connectionLifetime = 3 * time.Minute
	// drainLimit exceeds the server's waits for locks, which InnoDB ends up to a second late.
	drainLimit = sqlpool.DrainLimit
	// shortDrainLimit replaces drainLimit for one request if the server is silent and no connection is left.
	shortDrainLimit = 500 * time.Millisecond
)

// pool lends connections to requests. A request first takes a turn, which is the right to use one connection.
//
// Closing a connection would not stop its statement on the server. While a backup locks the table, a client that
// reconnected after each timeout would pile up waiting statements until the server had no connection left. A request
// whose caller has given up therefore keeps its turn and its connection until the server responds.
type pool struct {
	db     *sqlpool.Pool
	lender sqlpool.Lender[*sql.Conn] // of the connections of db
	owned  bool                      // Opener created db, so its sessions have known settings
	// turns admits requests in order. database/sql picks a waiter at random, so in a burst of renewals
	// some would wait several times longer than the rest.
	turns chan struct{}

	sizing  sync.Mutex              // guards maxIdle
	maxIdle int                     // the setting of db, if it is owned
	refused atomic.Pointer[refusal] // the latest one, or nil

	closed  context.Context // ends all requests
	cancel  context.CancelFunc
	closing sync.Mutex // orders additions to running before the wait for it
	running sync.WaitGroup

	uses      lastUses
	responses atomic.Uint64             // counts the requests that succeeded
	discarded atomic.Pointer[time.Time] // when a timeout last discarded the idle connections
	blocked   atomic.Pointer[time.Time] // when a statement last failed to get a lock, or was seen waiting for one
	probed    atomic.Pointer[time.Time] // when the store last looked for such a statement
}

func newPool(db *sql.DB, owned bool, limit int) *pool {
	extra := sqlpool.MaxExtra
	if owned {
		extra = 0
	}
	p := &pool{db: sqlpool.New(db, extra), owned: owned, turns: make(chan struct{}, limit), maxIdle: limit}
	p.closed, p.cancel = context.WithCancel(context.Background())
	p.lender = sqlpool.Lender[*sql.Conn]{Take: p.take, Usage: p.db.Usage, DialPatience: sqlpool.DialPatience, Closed: p.closed}
	return p
}

// close ends all requests, and closes db if the store owns it.
func (p *pool) close() error {
	p.closing.Lock()
	p.cancel()
	p.closing.Unlock()
	p.running.Wait()
	if p.owned {
		return p.db.Close()
	}
	return nil
}

// withSession calls f and explains its error. It returns when ctx is done, even if f has not, or a little
// earlier if the table is blocked. The context of f lasts up to drainLimit longer.
func (t *table) withSession(ctx context.Context, f func(context.Context, *session) (result, error)) (result, error) {
	ctx, stop := t.untilBlocked(ctx)
	defer stop()
	return t.takeTurn(ctx, f)
}

// takeTurn is [table.withSession] without the check for a blocked table.
func (t *table) takeTurn(ctx context.Context, f func(context.Context, *session) (result, error)) (result, error) {
	select {
	case t.turns <- struct{}{}:
	case <-ctx.Done():
		return result{}, quorum.Undelivered(t.explainTimeout(ctx, "wait for a free connection"))
	}
	var (
		r         result
		err       error
		s         = &session{table: t, caller: ctx}
		done      = make(chan struct{})
		responses = t.responses.Load()
	)
	t.closing.Lock()
	if t.closed.Err() != nil {
		t.closing.Unlock()
		<-t.turns
		return result{}, quorum.Undelivered(errors.New("the store's database is closed"))
	}
	work, stop := context.WithCancel(context.WithoutCancel(ctx)) // keeps the values for a tracing driver
	t.running.Go(func() {                                        // exits at most drainLimit after ctx is done, or when the store is closed
		defer close(done)
		defer func() { <-t.turns }()
		defer stop()
		defer context.AfterFunc(t.closed, stop)()
		r, err = s.run(work, f)
	})
	t.closing.Unlock()

	ended := true
	select {
	case <-done:
	case <-ctx.Done():
		if ended = !s.connected.Load(); ended { // it can no longer send anything, and may know why it has no connection
			stop()
			<-done
		}
	}
	if ended && (ctx.Err() == nil || !errors.Is(err, ctx.Err())) {
		return r, s.outcome(err)
	}
	if !s.connected.Load() {
		return result{}, s.outcome(t.explainTimeout(ctx, "connect"))
	}
	time.AfterFunc(drainLimit, stop)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) && t.responses.Load() == responses && !recent(t.discarded.Load()) {
		t.discarded.Store(new(time.Now()))
		t.discardIdle() // the network may have dropped them too
		if len(t.turns) == cap(t.turns) {
			time.AfterFunc(shortDrainLimit, stop) // only a new connection can show that the server is reachable
		}
	}
	return result{}, s.outcome(t.explainTimeout(ctx, "wait for the server's response"))
}

// run calls f on a connection. After most errors it closes the connection, which may be in a
// transaction, have the store's settings or lead to a demoted primary.
func (s *session) run(ctx context.Context, f func(context.Context, *session) (result, error)) (r result, err error) {
	conn, done, err := s.connect(ctx)
	if err != nil {
		return result{}, s.explain(fmt.Errorf("connect: %w", err))
	}
	defer done()
	s.connected.Store(true)
	rawErr := conn.Raw(func(raw any) error {
		s.conn, _ = raw.(connection)
		if s.conn == nil {
			return unsupported("the *sql.DB must use github.com/go-sql-driver/mysql")
		}
		began := time.Now()
		r, err = f(ctx, s)
		switch n := number(err); {
		case err == nil:
			s.responses.Add(1)
			s.uses.note(raw)
			s.uses.noteRoundTrip(time.Since(began))
			return nil
		case n == errLockWait:
			s.blocked.Store(new(time.Now()))
			if s.owned {
				return nil
			}
		case n == errInTransaction: // that transaction is the application's
			return nil
		case errors.Is(err, errAbandoned):
			if s.owned || !s.dirty {
				return nil
			}
		default:
			err = s.blameVersion(ctx, err)
		}
		return driver.ErrBadConn
	})
	if err == nil {
		err = rawErr
	}
	if err = s.explain(err); errors.Is(err, quorum.ErrNotWritable) {
		s.discardIdle()
	}
	return r, err
}

// discardIdle closes the idle connections of an owned pool, each of which would probably fail another request.
func (p *pool) discardIdle() {
	if p.owned {
		p.sizing.Lock()
		defer p.sizing.Unlock()
		p.db.SetMaxIdleConns(0)
		p.db.SetMaxIdleConns(p.maxIdle)
	}
}

func recent(at *time.Time) bool { return at != nil && time.Since(*at) < drainLimit+time.Second }
