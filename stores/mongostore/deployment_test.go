//go:build unix

package mongostore_test

import (
	"maps"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mongostore"
)

func wantRejected(t *testing.T, dsn string, kind error, text string) {
	t.Helper()
	_, err := open(t, dsn).Acquire(t.Context(), request("job"))
	wantError(t, err, kind, text)
	acceptance.WantOutcome(t, err, quorum.OutcomeUndelivered)
}

func TestStandaloneServerIsRejected(t *testing.T) {
	t.Parallel()
	server := testserver.StartMongod(t)
	wantRejected(t, server.DSN(), quorum.ErrUnsupported, "a standalone server")
	if created, err := connect(t, server.DSN()).ListCollectionNames(t.Context(), bson.M{}); err != nil || len(created) > 0 {
		t.Errorf("collections = %v, %v; want none", created, err)
	}
}

func TestShardedClusterIsRejected(t *testing.T) {
	t.Parallel()
	wantRejected(t, testserver.NewMongos(t).DSN(), quorum.ErrUnsupported, "a sharded cluster")
}

func TestEmulationsAreRejected(t *testing.T) {
	supported := bson.M{"isWritablePrimary": true, "me": "a.test:27017", "setName": "rs0", "setVersion": 1, "maxWireVersion": 13,
		"localTime": time.Now(), "topologyVersion": bson.M{"processId": bson.NewObjectID()}}
	check(t, mongostore.CheckHello(supported))
	for _, c := range []struct {
		field string
		value any
		want  string
	}{
		{"me", "a.b.eu-west-1.docdb.amazonaws.com:27017", "Amazon DocumentDB cannot"},
		{"me", "a-westus.mongo.cosmos.azure.com:10255", "Azure Cosmos DB cannot"},
		{"maxWireVersion", 9, "older than MongoDB 5.0"},
		{"topologyVersion", nil, "does not replicate as MongoDB does"},
		{"setVersion", nil, "does not replicate as MongoDB does"},
		{"localTime", nil, "does not replicate as MongoDB does"},
	} {
		reply := maps.Clone(supported)
		if reply[c.field] = c.value; c.value == nil {
			delete(reply, c.field)
		}
		wantError(t, mongostore.CheckHello(reply), quorum.ErrUnsupported, c.want)
	}
	for dsn, want := range map[string]string{ // opening resolves no names
		"mongodb://a.cluster-b.eu-west-1.docdb.amazonaws.com:27017/locks": "Amazon DocumentDB",
		"mongodb+srv://a.mongocluster.cosmos.azure.com/locks":             "Azure Cosmos DB",
	} {
		_, err := quorum.Open(t.Context(), []string{dsn}, mongostore.Opener())
		wantError(t, err, quorum.ErrUnsupported, want)
	}
}

// TestArbiterAndUnjournaledMajority uses a set in which majority writes are not journaled by default.
func TestArbiterAndUnjournaledMajority(t *testing.T) {
	t.Parallel()
	primary, arbiter := testserver.StartMongod(t, "--replSet", "rs0"), testserver.StartMongod(t, "--replSet", "rs0")
	wantRejected(t, primary.DSN()+"?directConnection=true", quorum.ErrNotWritable, "run rs.initiate()")
	wantCause(t, primary.DSN(), "run rs.initiate()")
	primary.MustRun("replSetInitiate", testserver.BSON{"_id", "rs0", "writeConcernMajorityJournalDefault", false,
		"settings", testserver.BSON{"electionTimeoutMillis", int(time.Hour.Milliseconds())}, // a stall must not depose the primary
		"members", []any{testserver.BSON{"_id", 0, "host", primary.Addr()}, testserver.BSON{"_id", 1, "host", arbiter.Addr(), "arbiterOnly", true}}})
	acceptance.Await(t, "an election", func() bool { _, err := primary.Run("replSetStepUp", 1); return err == nil })
	s := open(t, primary.DSN())
	acceptance.Cycle(t, initialized(t, s), "job")
	if advice := strings.Join(s.(quorum.Adviser).Advice(), "\n"); !strings.Contains(advice, "arbiter") {
		t.Errorf("Advice = %q, want a warning about the arbiter", advice)
	}

	// A crash must not lose what a client has read, even if its writer did not wait for the journal.
	c := connect(t, primary.DSN()+"?w=1&journal=false").Collection("quorum")
	_, err := c.InsertOne(t.Context(), bson.M{"_id": "test.a", "version": "unjournaled", "value": []byte("1")})
	check(t, err)
	d := mongostore.NewDriver(c)
	before, _ := eventuallyGet(t, d, "test.a")
	primary.Restart()
	acceptance.Await(t, "an election", func() bool { _, err := primary.Run("replSetStepUp", 1); return err == nil })
	if after, _ := eventuallyGet(t, d, "test.a"); before.Version != "unjournaled" || after.Version != before.Version {
		t.Errorf("version %q before the crash, and %q after it", before.Version, after.Version)
	}
}
