package mysqlstore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// idleServer accepts any number of connections, on which the tests run no statements.
type idleServer struct {
	driver.Connector
	driver.Conn
	connection
}

func (s idleServer) Connect(context.Context) (driver.Conn, error) { return s, nil }
func (idleServer) Close() error                                   { return nil }

func TestPoolRecoversAfterAllItsConnectionsWereSilentlyDropped(t *testing.T) {
	for _, limit := range []int{1, 2, maxConnections} {
		synctest.Test(t, func(t *testing.T) {
			table := &table{pool: newPool(sql.OpenDB(idleServer{}), true, limit)}
			defer table.close()
			table.db.SetMaxOpenConns(limit)
			call := func(dropped bool) error {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := table.takeTurn(ctx, func(ctx context.Context, _ *session) (result, error) {
					if dropped {
						<-ctx.Done()
					}
					return result{}, ctx.Err()
				})
				return err
			}
			var calls sync.WaitGroup
			for range limit {
				calls.Go(func() { _ = call(true) }) // times out
			}
			calls.Wait()
			if err := call(false); err != nil {
				t.Errorf("with %d connections: %v", limit, err)
			}
		})
	}
}
