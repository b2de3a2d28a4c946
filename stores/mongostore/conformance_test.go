//go:build unix

package mongostore_test

import (
	"crypto/rand"
	"slices"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kvstore"
	"github.com/quorumlock/quorum/stores/kvstore/kvtest"
	"github.com/quorumlock/quorum/stores/mongostore"
	"github.com/quorumlock/quorum/storetest"
)

// collections maps stores and drivers to their collections.
type collections struct{ sync.Map }

func (m *collections) of(owner any) *mongo.Collection {
	c, _ := m.Load(owner)
	return c.(*mongo.Collection)
}

func empty(t *testing.T, c *mongo.Collection) {
	_, err := c.DeleteMany(t.Context(), bson.M{})
	check(t, err)
}

func TestConformance(t *testing.T) {
	t.Parallel()
	server := testserver.NewMongoDB(t)
	db, second := connect(t, server.DSN()), connect(t, server.DSN())
	var all collections
	idle := make(chan *mongo.Collection, 64) // emptying a collection is much cheaper than creating one
	storetest.Run(t, storetest.Factory{
		New: func(t *testing.T) quorum.Store {
			c := db.Collection(rand.Text())
			select {
			case c = <-idle:
				empty(t, c)
			default:
			}
			t.Cleanup(func() { // runs after the stores are closed
				if !t.Failed() && len(idle) < cap(idle)/2 {
					idle <- c
				}
			})
			s := storeIn(t, "a", c)
			all.Store(s, c)
			return s
		},
		Second: func(t *testing.T, first quorum.Store) quorum.Store {
			return storeIn(t, "a", second.Collection(all.of(first).Name()))
		},
		Restart:    func(t *testing.T, s quorum.Store) { empty(t, all.of(s)) },
		Parallel:   true,
		ExpirySkew: 250 * time.Millisecond, // the longest margin of an estimated time
	})
}

func testDriver(t *testing.T, server *testserver.MongoDB) {
	db, second := connect(t, server.DSN()), connect(t, server.DSN())
	var all collections
	kvtest.Run(t, kvtest.Factory{
		New: func(t *testing.T) kvstore.Driver {
			c := unused(t, db)
			d := mongostore.NewDriver(c)
			all.Store(d, c)
			return d
		},
		Second: func(_ *testing.T, first kvstore.Driver) kvstore.Driver {
			return mongostore.NewDriver(second.Collection(all.of(first).Name()))
		},
		Wipe: func(t *testing.T, d kvstore.Driver) { check(t, all.of(d).Drop(t.Context())) },
		Block: func(t *testing.T, d kvstore.Driver) func() {
			server.MustRun("configureFailPoint", "shardWaitInFindBeforeMakingBatch", "mode", "alwaysOn", "data", testserver.BSON{"nss", "locks." + all.of(d).Name()})
			return func() {
				if _, err := server.Run("configureFailPoint", "shardWaitInFindBeforeMakingBatch", "mode", "off"); err != nil {
					t.Error(err)
				}
			}
		},
		Uncertainty: time.Millisecond,
	})
}

func TestAcceptance(t *testing.T) {
	t.Parallel()
	var dbs []*mongo.Database
	for range 3 {
		dbs = append(dbs, connect(t, testserver.NewMongoDB(t).DSN()))
	}
	acceptance.Suite{TTL: time.Second, New: func(t *testing.T) (members []acceptance.Member) {
		for i, db := range dbs {
			c := unused(t, db)
			members = append(members, acceptance.Member{Store: storeIn(t, "abc"[i:i+1], c), Forget: func() { empty(t, c) }})
		}
		return members
	}}.Run(t)
}

func testManyLeases(t *testing.T, server *testserver.MongoDB) {
	c := unused(t, connect(t, server.DSN()))
	acceptance.Capacity{
		Store: storeIn(t, "a", c), Other: storeIn(t, "a", connect(t, server.DSN()).Collection(c.Name())),
		Leases: soak.Pick(20, 2000), Waits: 2,
		Options: append(slices.Clone(patient), quorum.RenewEvery(soak.Pick(time.Second, 30*time.Second))),
	}.Run(t)
}
