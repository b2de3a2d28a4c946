//go:build unix

package mongostore_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mongostore"
)

func TestAtlasErrorsAreClassified(t *testing.T) {
	atlas := func(message string) error {
		return mongo.CommandError{Code: 8000, Name: "AtlasError", Message: message}
	}
	for _, c := range []struct {
		err, kind error
		remedy    string
	}{
		{atlas("bad auth : authentication failed"), fs.ErrPermission, "check the user"},
		{fmt.Errorf("the pool was cleared: %v", atlas("bad auth : Authentication failed.")), fs.ErrPermission, "check the user"},
		{atlas("user is not allowed to do action [update] on [locks.quorum]"), fs.ErrPermission, "find, insert, update and remove"},
		{atlas("you are over your space quota, using 513 MB of 512 MB"), quorum.ErrNotWritable, "free disk space"},
	} {
		wantError(t, mongostore.Explain(c.err), c.kind, c.remedy)
	}
	if err := mongostore.Explain(atlas("other")); errors.Is(err, fs.ErrPermission) || errors.Is(err, quorum.ErrNotWritable) {
		t.Errorf("an unknown error was classified: %v", err)
	}
}

// wantCause waits until a Locker reports a cause rather than a timeout. On a loaded machine, the
// first calls can time out before the client has found the cause.
func wantCause(t *testing.T, dsn, cause string) {
	t.Helper()
	l := acceptance.Locker(t, open(t, dsn), quorum.CallLimit(300*time.Millisecond))
	var err error
	defer func() { t.Log("last error:", err) }()
	acceptance.Await(t, "an error with "+cause, func() bool {
		status, invalid := l.Inspect(t.Context(), "job")
		check(t, invalid)
		err = status.Stores[0].Err
		return err != nil && strings.Contains(err.Error(), cause) && !errors.Is(err, context.DeadlineExceeded)
	})
}

func testConnectionFailures(t *testing.T, server *testserver.MongoDB) {
	wantCause(t, server.DSN()+"?replicaSet=other", `no host is a member of the replica set "other"`)
	wantCause(t, server.DSN()+"?tls=true", "agree on TLS")
	wantCause(t, "mongodb://"+testserver.RefusingAddr(t)+"/locks", "connection refused")
}

func TestFullServerNamesItsLimit(t *testing.T) {
	testserver.Integration(t)
	t.Parallel()
	const limit = 20
	server := testserver.NewMongoDB(t, "--maxConns", fmt.Sprint(limit))
	dsn := server.DSN() + "?directConnection=true"
	db := connect(t, dsn)
	d := mongostore.NewDriver(db.Collection("full"))
	mustPut(t, d, "test.a", "1", "")
	for range limit {
		conn, err := net.Dial("tcp", server.Addr())
		check(t, err)
		defer conn.Close()
	}
	acceptance.Await(t, "a further connection of a running client to be refused", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		errs := make([]error, 8)
		var calls sync.WaitGroup
		for i := range errs {
			calls.Go(func() { _, _, errs[i] = d.Get(ctx, "test.a") }) // exits with ctx
		}
		calls.Wait()
		return strings.Contains(fmt.Sprint(errs), "maxIncomingConnections")
	})
	wantCause(t, dsn, "maxIncomingConnections") // for a new client
}

func testStaleConnection(t *testing.T, server *testserver.MongoDB) {
	proxy := testserver.NewProxy(t, server.Addr())
	l := initialized(t, open(t, "mongodb://"+proxy.Addr+"/locks?collection=stale&directConnection=true"), quorum.CallLimit(10*time.Second))
	work := func(context.Context, *quorum.Lease) error { return nil }
	check(t, l.Do(t.Context(), "job", work))
	<-time.After(time.Second) // for the cleanup's first requests
	proxy.DropExisting()
	<-time.After(mongostore.MaxIdle)
	check(t, l.Do(t.Context(), "job", work, quorum.Wait(0)))
}

func testDistantServer(t *testing.T, server *testserver.MongoDB) {
	const query = "/locks?collection=distant&directConnection=true"
	initialized(t, open(t, "mongodb://"+server.Addr()+query))
	proxy := testserver.NewProxy(t, server.Addr())
	proxy.Delay(75 * time.Millisecond)
	l := acceptance.Locker(t, open(t, "mongodb://"+proxy.Addr+query), append(patient, quorum.CallLimit(300*time.Millisecond), quorum.ReleaseLimit(time.Millisecond))...)
	for range 4 { // the first calls time out while the client connects, and later ones between two commands
		_, err := l.TryAcquire(t.Context(), "job")
		wantError(t, err, quorum.ErrNoQuorum, "CallLimit")
	}
}

// A backup with fsyncLock blocks all writes. Operations must not outlive their calls, because each
// would keep a connection and a thread of the server.
func testAbandonedOperations(t *testing.T, server *testserver.MongoDB) {
	dsn := server.DSN() + "?collection=abandoned"
	s := open(t, dsn)
	initialized(t, s)
	l := acceptance.Locker(t, s, append(patient, quorum.CallLimit(200*time.Millisecond), quorum.ReleaseLimit(time.Millisecond))...)
	admin := connect(t, server.DSN()).Client().Database("admin")
	server.MustRun("fsync", 1, "lock", true)
	defer server.MustRun("fsyncUnlock", 1)
	var calls sync.WaitGroup
	for i := range 11 {
		calls.Go(func() { // exits after CallLimit
			_, err := l.TryAcquire(t.Context(), fmt.Sprint("job", i))
			wantError(t, err, quorum.ErrNoQuorum, "")
		})
	}
	calls.Wait()
	acceptance.Await(t, "the operations to end", func() bool {
		var reply struct{ Inprog []bson.Raw }
		check(t, admin.RunCommand(t.Context(), bson.D{{Key: "currentOp", Value: 1}, {Key: "ns", Value: bson.M{"$regex": `^locks\.`}}}).Decode(&reply))
		return len(reply.Inprog) == 0
	})
}

// Only views and time series collections lack the unique index on _id.
func testKeysAreNotUnique(t *testing.T, server *testserver.MongoDB) {
	db := connect(t, server.DSN())
	series, view := unused(t, db), unused(t, db)
	check(t, db.CreateCollection(t.Context(), series.Name(), options.CreateCollection().SetTimeSeriesOptions(options.TimeSeries().SetTimeField("at"))))
	check(t, db.CreateView(t.Context(), view.Name(), "source", bson.A{}))
	for _, c := range []*mongo.Collection{series, view} {
		if version, err := mongostore.NewDriver(c).Put(t.Context(), "test.a", []byte("1"), ""); err == nil {
			t.Errorf("Put = %q, want an error", version)
		}
	}
}
