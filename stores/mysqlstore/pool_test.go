package mysqlstore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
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

func requestFor(key string) quorum.Request {
	return quorum.Request{Key: key, Owner: quorum.Owner{ID: quorum.OwnerID{1}}, TTL: time.Minute, MaxTTL: time.Minute, Limit: time.Second}
}

var errNoHandshake = errors.New("no handshake")

// silentServer fails each dial after a delay, or when the dial is abandoned.
type silentServer struct {
	driver.Connector
	delay time.Duration
}

func (s silentServer) Connect(ctx context.Context) (driver.Conn, error) {
	select {
	case <-time.After(s.delay):
	case <-ctx.Done():
	}
	return nil, errNoHandshake
}

func TestTimeoutsNameAFailedDialButNotAnAbandonedOne(t *testing.T) {
	for delay, want := range map[time.Duration]bool{drainLimit / 2: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			table := &table{pool: newPool(sql.OpenDB(silentServer{delay: delay}), true, 1)}
			s, err := kvstore.New("a", table, kvstore.Config{Kind: "mysql", Close: table.close})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			errs := make([]error, 200)
			var releases sync.WaitGroup
			for i := range errs {
				releases.Go(func() { // exits with ctx
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					errs[i] = s.Release(ctx, requestFor(fmt.Sprint("k", i)))
				})
				time.Sleep(drainLimit / 50) // the releases outlast several dials
			}
			releases.Wait()
			if named := strings.Contains(fmt.Sprint(errs), errNoHandshake.Error()); named != want {
				t.Errorf("dials fail after %v: a release names their error: %v, want %v", delay, named, want)
			}
		})
	}
}
