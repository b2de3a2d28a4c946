package mysqlstore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// gateway silently drops the connections that have been idle for longer than its patience.
type gateway struct {
	driver.Connector
	patience      time.Duration
	opened, pings atomic.Int32
}

type gatewayConn struct {
	idleServer
	gateway *gateway
	used    time.Time
}

func (g *gateway) Connect(context.Context) (driver.Conn, error) {
	g.opened.Add(1)
	return &gatewayConn{gateway: g, used: time.Now()}, nil
}

func (c *gatewayConn) roundTrip(ctx context.Context) error {
	if time.Since(c.used) > c.gateway.patience {
		<-ctx.Done()
		return ctx.Err()
	}
	time.Sleep(20 * time.Millisecond)
	c.used = time.Now()
	return nil
}

func (c *gatewayConn) Ping(ctx context.Context) error {
	c.gateway.pings.Add(1)
	return c.roundTrip(ctx)
}

// callThrough returns a function that makes n concurrent requests through g.
func callThrough(t *testing.T, g *gateway, owned bool) func(n int) {
	table := &table{pool: newPool(sql.OpenDB(g), owned, maxConnections)}
	table.db.SetMaxIdleConns(maxConnections)
	t.Cleanup(func() { _, _ = table.close(), table.db.Close() })
	return func(n int) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		errs := make(chan error, n)
		for range n {
			go func() { // exits with ctx
				_, err := table.withSession(ctx, func(ctx context.Context, s *session) (result, error) {
					return result{}, s.conn.(*gatewayConn).roundTrip(ctx)
				})
				errs <- err
			}()
		}
		for range n {
			if err := <-errs; err != nil {
				t.Errorf("one of %d requests: %v", n, err)
			}
		}
	}
}

func TestConnectionsThatWereDroppedWhileIdleCostNoRequest(t *testing.T) {
	for _, owned := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			call := callThrough(t, &gateway{patience: trustWindow}, owned)
			for _, n := range []int{1, 4, maxConnections} {
				call(maxConnections)
				time.Sleep(trustWindow + time.Second)
				call(n)
			}
			for range 12 { // keeps only one connection alive
				time.Sleep(time.Second)
				call(1)
			}
			call(maxConnections)
		})
	}
}

func TestOnlyAConnectionThatWasIdleIsTested(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gateway{patience: time.Hour}
		call := callThrough(t, g, true)
		for _, pause := range []time.Duration{0, 0, trustWindow / 2, trustWindow, 0} {
			time.Sleep(pause)
			call(1)
		}
		if g.opened.Load() != 1 || g.pings.Load() != 1 {
			t.Errorf("%d connections and %d pings, want 1 and 1", g.opened.Load(), g.pings.Load())
		}
	})
}
