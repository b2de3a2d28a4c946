//go:build unix

package dynamostore_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/dynamostore"
	"github.com/quorumlock/quorum/stores/kvstore"
	"github.com/quorumlock/quorum/stores/kvstore/kvtest"
	"github.com/quorumlock/quorum/storetest"
)

// The parallel checks saturate the server, so they do not overlap with other tests.
func TestConformance(t *testing.T) {
	server := testserver.Dynalite(t)
	var tables sync.Map
	tableOf := func(s quorum.Store) table { x, _ := tables.Load(s); return x.(table) }
	storetest.Run(t, storetest.Factory{
		New: func(t *testing.T) quorum.Store {
			x := newTable(t, server.URL())
			s := x.open(t)
			tables.Store(s, x)
			return s
		},
		Second: func(t *testing.T, first quorum.Store) quorum.Store {
			return acceptance.MustOpen(t, dynamostore.Opener(), tableOf(first).dsn())
		},
		Restart:  func(t *testing.T, s quorum.Store) { tableOf(s).recreate(t) },
		Parallel: true,
		// An estimated time has a fraction of a second, and the Date header does not.
		ExpirySkew: 2 * time.Second,
	})
}

func TestDriver(t *testing.T) {
	t.Parallel()
	server := testserver.Dynalite(t)
	var x table // the checks run one at a time
	kvtest.Run(t, kvtest.Factory{
		New:    func(t *testing.T) kvstore.Driver { x = newTable(t, server.URL()); return x.open(t).Driver() },
		Second: func(t *testing.T, _ kvstore.Driver) kvstore.Driver { return x.open(t).Driver() },
		Wipe:   func(t *testing.T, _ kvstore.Driver) { x.recreate(t) },
		Block:  func(*testing.T, kvstore.Driver) func() { server.Stall(); return server.Resume },

		Uncertainty: 2 * time.Second,
	})
}

func TestAcceptance(t *testing.T) {
	t.Parallel()
	server := testserver.Dynalite(t)
	acceptance.Suite{TTL: 2 * time.Second, New: func(t *testing.T) (members []acceptance.Member) {
		for _, name := range []string{"a", "b", "c"} {
			x := newTable(t, server.URL())
			members = append(members, acceptance.Member{Store: x.openAs(t, name), Forget: func() { x.recreate(t) }})
		}
		return members
	}}.Run(t)
}

func TestLocksPassBetweenProcesses(t *testing.T) {
	t.Parallel()
	var dsns []string
	if !acceptance.Worker() {
		dsns = []string{testserver.Dynalite(t).DSN()}
	}
	acceptance.TakeOver{
		DSNs: dsns, Options: []quorum.Option{quorum.TTL(8 * time.Second), quorum.CallLimit(3 * time.Second)},
		Open: func(ctx context.Context, dsns []string) (*quorum.CombinedStore, error) {
			return quorum.Open(ctx, dsns, dynamostore.Opener())
		},
	}.Run(t)
}

func TestOneClientHoldsManyLeases(t *testing.T) {
	x := table{testserver.Dynalite(t).URL(), testserver.DynaliteTable}
	acceptance.Capacity{
		Store: acceptance.MustOpen(t, dynamostore.Opener(), x.dsn()), Other: x.open(t), Leases: soak.Pick(50, 2000), Waits: 2,
		// dynalite has one thread, and is slow to accept connections while it is busy.
		Options: []quorum.Option{
			quorum.TTL(3 * time.Minute), quorum.MaxTTL(3 * time.Minute), quorum.CallLimit(45 * time.Second),
			quorum.RenewEvery(soak.Pick(2*time.Second, 40*time.Second)),
		},
	}.Run(t)
}

func TestOnlyAnEmptyRestartQuarantines(t *testing.T) {
	t.Parallel()
	server := testserver.Dynalite(t)
	x := table{server.URL(), testserver.DynaliteTable}
	s, holder := x.initialized(t), request("k")
	acceptance.MustAcquire(t, s, holder)
	server.Stop()
	_, err := x.open(t).Driver().Put(t.Context(), "test.a", []byte("1"), "")
	acceptance.WantOutcome(t, err, quorum.OutcomeUndelivered)
	server.Restart()
	acceptance.MustExtend(t, x.open(t), holder)
	server.RestartEmpty()
	_, err = x.open(t).Acquire(t.Context(), request("k"))
	acceptance.WantOutcome(t, err, quorum.OutcomeQuarantined)
}
