//go:build unix

package mongostore_test

import (
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// dump reads a collection. The returned function replaces the collection with that copy, as mongorestore --drop does.
func dump(t *testing.T, c *mongo.Collection) (load func()) {
	cursor, err := c.Find(t.Context(), bson.M{})
	check(t, err)
	var documents []bson.D
	check(t, cursor.All(t.Context(), &documents))
	return func() {
		check(t, c.Drop(t.Context()))
		_, err := c.InsertMany(t.Context(), documents)
		check(t, err)
	}
}

func testRestoredDump(t *testing.T, server *testserver.MongoDB) {
	c := unused(t, connect(t, server.DSN()))
	holder, running := storeIn(t, "a", c), storeIn(t, "a", c)
	acceptance.DeclareNew(t, holder, request(""))
	acceptance.MustAcquire(t, running, request("other"))
	load := dump(t, c)
	acceptance.MustAcquire(t, holder, request("job"))
	for _, s := range []quorum.Store{running, storeIn(t, "a", c)} {
		load()
		_, err := s.Acquire(t.Context(), request("job"))
		acceptance.WantOutcome(t, err, quorum.OutcomeQuarantined)
	}
	acceptance.DeclareNew(t, running, request(""))
	acceptance.MustAcquire(t, holder, request("job"))
}
