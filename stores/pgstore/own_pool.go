package pgstore

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/puddle/v2"
)

// This file keeps calls from waiting for the application's queries. If slow ones occupied its pool for 20 s, a holder
// would lose its lock. The stores on that pool therefore share a second one with the same configuration and hooks.
// Programs need not close such a store, so the second pool ends with the application's, or when it is no longer used.
// If the server has no connection for it, the stores use the application's pool.
//
// A BeforeConnect hook can select another database, after which the application resets its pool. pgx does not report
// that, and a store that stayed on the old database would grant locks that the new one grants too. With such a hook, the
// stores therefore use the second pool only while the application's is full, and replace its connections frequently.

const (
	ownPoolSize    = 8
	closePoll      = 500 * time.Millisecond // between checks whether the application has closed its pool
	hookedLifetime = time.Second            // of a connection, if there is a BeforeConnect hook
)

type ownPool struct {
	*pgxpool.Pool
	hooked         bool      // the application's pool has a BeforeConnect hook
	used, rejected time.Time // guarded by ownPoolsMu
}

var (
	ownPoolsMu sync.Mutex
	ownPools   = map[*pgxpool.Pool]*ownPool{} // by the application's pool
)

// ownPoolFor returns the pool for the stores on app. That is app itself once it is closed, so that calls fail, and
// in the two cases above.
func ownPoolFor(app *pgxpool.Pool) *pgxpool.Pool {
	ownPoolsMu.Lock()
	known := ownPools[app] != nil
	ownPoolsMu.Unlock()
	if !known && isClosed(app) {
		return app
	}
	ownPoolsMu.Lock()
	defer ownPoolsMu.Unlock()
	own := ownPools[app]
	if own == nil {
		config := app.Config()
		own = &ownPool{hooked: config.BeforeConnect != nil, Pool: poolLike(config)}
		ownPools[app] = own
		go own.follow(app) // exits when it has closed the pool
	}
	own.used = time.Now()
	if own.hooked && !isFull(app) {
		return app
	}
	if time.Since(own.rejected) < rejectionMemory && own.Stat().IdleConns()+own.Stat().AcquiredConns() == 0 {
		return app
	}
	return own.Pool
}

func isFull(pool *pgxpool.Pool) bool {
	stat := pool.Stat()
	return stat.AcquiredConns()+stat.ConstructingConns() >= stat.MaxConns()
}

// noteRejection records that the server had no connection for the separate pool of app.
func noteRejection(app *pgxpool.Pool) {
	ownPoolsMu.Lock()
	defer ownPoolsMu.Unlock()
	if own := ownPools[app]; own != nil {
		own.rejected = time.Now()
	}
}

// poolLike cannot fail, because pgx has accepted the rest of config before.
func poolLike(config *pgxpool.Config) (pool *pgxpool.Pool) {
	if o := config.New2Options; o != nil {
		o.MaxConns, o.MinConns, o.MinIdleConns = ownPoolSize, new(int32), new(int32)
		o.BeforeClose = freeingSlot(o.BeforeClose)
		o.ConnectTimeout = cmp.Or(o.ConnectTimeout, new(connectLimit))
		pool, _ = pgxpool.New2(context.Background(), config.ConnString(), *o)
		return pool
	}
	config.MaxConns, config.MinConns, config.MinIdleConns = ownPoolSize, 0, 0
	if config.BeforeConnect != nil {
		config.MaxConnLifetime, config.MaxConnLifetimeJitter = hookedLifetime, 0
	}
	config.BeforeClose = freeingSlot(config.BeforeClose)
	config.ConnConfig.ConnectTimeout = cmp.Or(config.ConnConfig.ConnectTimeout, connectLimit)
	pool, _ = pgxpool.NewWithConfig(context.Background(), config)
	return pool
}

// follow closes the pool once app is closed, or it has had no use for a minute and its connections have idled out.
func (own *ownPool) follow(app *pgxpool.Pool) {
	defer own.Close()
	for done := false; !done; {
		time.Sleep(closePoll)
		closed := isClosed(app)
		ownPoolsMu.Lock()
		if done = closed || time.Since(own.used) > time.Minute && own.Stat().TotalConns() == 0; done {
			delete(ownPools, app)
		}
		ownPoolsMu.Unlock()
	}
}

// isClosed makes an open pool without connections open one, because only Acquire reveals the difference.
func isClosed(pool *pgxpool.Pool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), idlePoll)
	defer cancel()
	return pool.Stat().TotalConns() == 0 && errors.Is(pool.AcquireFunc(ctx, func(*pgxpool.Conn) error { return nil }), puddle.ErrClosedPool)
}
