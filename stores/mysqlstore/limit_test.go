//go:build linux

package mysqlstore_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kvstore"
	"github.com/quorumlock/quorum/stores/mysqlstore"
)

// burst acquires 50 free keys at once.
func burst(t *testing.T, s *mysqlstore.Store) {
	var requests sync.WaitGroup
	for range 50 {
		requests.Go(func() { // exits within the request's limit
			if _, err := s.Acquire(t.Context(), newRequest(newName())); err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()
}

func TestConnectionLimitOfTheDSN(t *testing.T) {
	n := mariaDB.shared(t)
	t.Parallel()
	for parameter, want := range map[string]int{"connection_limit=4": 4, "pool=1": 1, "pool=true": 16, "connectionLimit=0": 16} {
		proxy := testserver.NewProxy(t, n.Addr)
		s := voting(t, setUp(t, open(t, at(proxy.Addr, newName())+"&"+parameter)))
		if got := s.Driver().(kvstore.Pool).Connections(); got != want {
			t.Errorf("%s: the driver reports %d connections, want %d", parameter, got, want)
		}
		proxy.Delay(time.Millisecond)
		before := proxy.Traffic().Connections
		if burst(t, s); proxy.Traffic().Connections-before > want {
			t.Errorf("%s: %d more connections, want at most %d", parameter, proxy.Traffic().Connections-before, want)
		}
	}
}

func TestLastConnectionsOfAnAccountAreShared(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		voting(t, open(t, at(n.Addr, table)))
		user, dsn := account(t, n, table, "WITH MAX_USER_CONNECTIONS 4")
		n.Exec(t, fmt.Sprintf(grant, table, user))
		proxy := testserver.NewProxy(t, n.Addr)
		proxy.Delay(5 * time.Millisecond) // so that the requests overlap
		s := open(t, strings.Replace(dsn, n.Addr, proxy.Addr, 1))
		burst(t, s)

		application, err := sql.Open("mysql", user+":hunter2@tcp("+n.Addr+")/locks")
		if err != nil {
			t.Fatal(err)
		}
		defer application.Close()
		acceptance.Await(t, "the application's login", func() bool { return application.PingContext(t.Context()) == nil })
		burst(t, s)

		acceptance.Await(t, "the store to use all its turns again", func() bool { return s.BusyTurns() == 0 })
	})
}

func TestAccountWithoutAConnectionFailsAndRecovers(t *testing.T) {
	onBoth(t, func(t *testing.T, f *flavor) {
		n, table := f.shared(t), newName()
		voting(t, open(t, at(n.Addr, table)))
		user, dsn := account(t, n, table, "WITH MAX_USER_CONNECTIONS 1")
		n.Exec(t, fmt.Sprintf(grant, table, user))
		first, second := setUp(t, open(t, dsn)), open(t, dsn)
		_, err := second.Driver().Put(t.Context(), "test.a", []byte("1"), "")
		wantError(t, err, nil, "raise that limit")
		acceptance.WantOutcome(t, err, quorum.OutcomeUndelivered)
		_ = first.Close()
		acceptance.Await(t, "a login", func() bool { return second.Setup(context.Background()) == nil })
	})
}
