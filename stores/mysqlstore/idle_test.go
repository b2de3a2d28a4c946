package mysqlstore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// gateway can silently drop the connections that are open.
type gateway struct {
	driver.Connector
	opened  atomic.Int32
	dropped atomic.Int32 // the connections up to this number
}

type gatewayConn struct {
	idleServer
	gateway *gateway
	number  int32
}

func (g *gateway) Connect(context.Context) (driver.Conn, error) {
	return &gatewayConn{gateway: g, number: g.opened.Add(1)}, nil
}

func (c *gatewayConn) Ping(ctx context.Context) error {
	if c.number <= c.gateway.dropped.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	time.Sleep(20 * time.Millisecond)
	return nil
}

// IsValid is called after each use. Like the real driver's, a connection is invalid after a timeout.
func (c *gatewayConn) IsValid() bool { return c.number > c.gateway.dropped.Load() }

func ping(ctx context.Context, s *session) (result, error) {
	return result{}, s.conn.(*gatewayConn).Ping(ctx)
}

func hang(ctx context.Context, _ *session) (result, error) {
	<-ctx.Done()
	return result{}, ctx.Err()
}

// callThrough returns a function that makes n concurrent requests through g, and counts those that fail.
func callThrough(t *testing.T, g *gateway, owned bool) func(n int, request func(context.Context, *session) (result, error)) int32 {
	table := &table{pool: newPool(sql.OpenDB(g), owned, maxConnections)}
	table.db.SetMaxIdleConns(maxConnections)
	t.Cleanup(func() { _, _ = table.close(), table.db.Close() })
	return func(n int, request func(context.Context, *session) (result, error)) int32 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var calls sync.WaitGroup
		var failed atomic.Int32
		for range n {
			calls.Go(func() { // exits with ctx
				if _, err := table.takeTurn(ctx, request); err != nil {
					failed.Add(1)
				}
			})
		}
		calls.Wait()
		synctest.Wait()
		return failed.Load()
	}
}

// A holder would lose its lock if its renewal had to try each of them in turn.
func TestSilentlyDroppedConnectionsCostOneRequest(t *testing.T) {
	for _, owned := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			g := new(gateway)
			call := callThrough(t, g, owned)
			call(maxConnections, ping)
			g.dropped.Store(g.opened.Load())
			if failed := call(1, ping) + call(1, ping) + call(maxConnections, ping); failed != 1 {
				t.Errorf("owned=%v: %d requests failed, want 1", owned, failed)
			}
		})
	}
}

func TestTimeoutLeavesTheWorkingConnectionsOfTheApplicationOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := new(gateway)
		call := callThrough(t, g, false)
		call(4, ping)
		call(1, hang)
		time.Sleep(2 * pingLimit)
		if failed := call(3, ping); failed > 0 || g.opened.Load() != 4 {
			t.Errorf("%d requests failed and %d connections were opened, want 0 and 4", failed, g.opened.Load())
		}
	})
}
