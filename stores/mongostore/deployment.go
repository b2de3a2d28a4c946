package mongostore

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// The store's safety depends on how MongoDB replicates, but other services accept the same commands. For example,
// DocumentDB speaks the protocol on top of different storage. The driver therefore checks the primary before its
// first write, and again after a failure.

var (
	errEmulation  = unsupported("a server that does not replicate as MongoDB does, such as DocumentDB, Cosmos DB or FerretDB,", "use a MongoDB replica set")
	errStandalone = unsupported("a standalone server", "start mongod with --replSet and run rs.initiate(); one member is sufficient")
)

func unsupported(what, remedy string) error {
	return fmt.Errorf("%w: %s cannot hold locks; %s", quorum.ErrUnsupported, what, remedy)
}

// checkHost rejects services that implement the protocol of MongoDB, but not its replication.
func checkHost(host string) error {
	for _, service := range [][2]string{{".docdb.amazonaws.com", "Amazon DocumentDB"}, {".docdb-elastic.amazonaws.com", "Amazon DocumentDB"},
		{".cosmos.azure.com", "Azure Cosmos DB"}, {".documents.azure.com", "Azure Cosmos DB"}} {
		if name, _, _ := strings.Cut(strings.ToLower(host), ":"); strings.HasSuffix(name, service[0]) {
			return unsupported(service[1], "use a MongoDB replica set")
		}
	}
	return nil
}

// hello is the reply to the command of that name.
type hello struct {
	Time       time.Time `bson:"localTime"`
	Primary    bool      `bson:"isWritablePrimary"`
	Host       string    `bson:"me"`
	Message    string    `bson:"msg"`
	Set        string    `bson:"setName"`
	SetVersion int64     `bson:"setVersion"`
	Unready    bool      `bson:"isreplicaset"`
	Arbiters   []string  `bson:"arbiters"`
	Wire       int       `bson:"maxWireVersion"`
	Topology   struct {
		Process bson.ObjectID `bson:"processId"`
	} `bson:"topologyVersion"`
}

func (h *hello) check() error {
	switch err := checkHost(h.Host); {
	case err != nil:
		return err
	case h.Message == "isdbgrid": // mongos reveals neither the clock nor the configuration of a shard
		return unsupported("a sharded cluster (mongos)", "use a replica set")
	case h.Unready:
		return errUninitiated
	case h.Set == "":
		return errStandalone
	case h.Wire < 13:
		return unsupported("a server older than MongoDB 5.0", "upgrade it")
	case !h.Primary:
		return errSecondary
	case h.Time.IsZero() || h.SetVersion == 0 || h.Topology.Process.IsZero():
		return errEmulation
	}
	return nil
}

func (d *driver) status(ctx context.Context) (status kvstore.Status, err error) {
	if status, err = d.primaryStatus(ctx); err == nil {
		status.TableID, err = d.collectionID(ctx)
	}
	return status, err
}

// primaryStatus checks the primary, and returns the status without the collection's UUID.
func (d *driver) primaryStatus(ctx context.Context) (kvstore.Status, error) {
	h := new(hello)
	err := d.run(ctx, bson.D{{Key: "hello", Value: 1}}, h)
	if err == nil {
		err = h.check()
	}
	if err != nil {
		return kvstore.Status{}, err
	}
	d.primary.Store(h)
	// A forced reconfiguration adds 10,000 to 109,999 to the version, and an ordinary one usually 1.
	epoch := h.Set + "/" + strconv.FormatInt(h.SetVersion/10_000, 10)
	return kvstore.Status{Time: h.Time, Epoch: epoch, Server: h.Topology.Process.Hex()}, nil
}

// collectionID returns the collection's UUID, or "" if the collection does not exist. All members have the same
// UUID, also after an initial sync, whereas mongorestore creates a collection with a new one.
//
// The parameter collectionUUID of find could save this request, but it is undocumented, and neither MongoDB 5.0 nor
// a client with a strict API version can use it.
func (d *driver) collectionID(ctx context.Context) (string, error) {
	var r struct {
		Cursor struct {
			Batch []struct{ Info struct{ UUID bson.Binary } } `bson:"firstBatch"`
		}
	}
	err := d.run(ctx, bson.D{{Key: "listCollections", Value: 1}, {Key: "filter", Value: bson.M{"name": d.collection}}}, &r)
	if err != nil || len(r.Cursor.Batch) == 0 {
		return "", err
	}
	return string(r.Cursor.Batch[0].Info.UUID.Data), nil
}

// findPrimary waits for a primary and checks it. If the client knows why there is none, the wait ends
// a tenth before the deadline, because the caller does not wait for an error that arrives later.
func (d *driver) findPrimary(ctx context.Context) error {
	if deadline, ok := ctx.Deadline(); ok {
		early, cancel := context.WithTimeout(ctx, time.Until(deadline)/10*9)
		defer cancel()
		_, err := d.status(early)
		if selection, ok := errors.AsType[*selectionError](err); ok && ctx.Err() == nil {
			return selection.cause
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
	_, err := d.status(ctx)
	return err
}

// Advice implements [quorum.Adviser].
func (d *driver) Advice() []string {
	if h := d.primary.Load(); h != nil && len(h.Arbiters) > 0 {
		return []string{"the replica set has an arbiter, which cannot acknowledge writes, so the failure of one data-bearing member can stop all locks; replace the arbiter with a secondary"}
	}
	return nil
}
