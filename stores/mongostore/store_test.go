//go:build unix

package mongostore_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net"
	"syscall"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kvstore"
	"github.com/quorumlock/quorum/stores/mongostore"
)

// TestOneMember runs tests in turn on one server, because its fail points are global.
func TestOneMember(t *testing.T) {
	t.Parallel()
	server := testserver.NewMongoDB(t)
	for _, test := range []struct {
		name string
		run  func(*testing.T, *testserver.MongoDB)
	}{
		{"driver", testDriver},
		{"requests per lock", testRequestsPerLock},
		{"takeover", testTakeover},
		{"many leases", testManyLeases},
		{"the client's settings do not apply", testClientSettings},
		{"the caller's transaction does not apply", testCallersTransaction},
		{"a write is not resent", testWriteIsNotResent},
		{"a firewall leaves a sent write unknown", testFirewall},
		{"a failed condition is confirmed", testFailedConditionIsConfirmed},
		{"large items span replies", testLargeItems},
		{"a collation hides no items", testCollation},
		{"blocked writes", testBlockedWrites},
		{"abandoned operations end on the server", testAbandonedOperations},
		{"a collection without unique keys grants nothing", testKeysAreNotUnique},
		{"connection failures name their cause", testConnectionFailures},
		{"a connection that was dropped while idle costs no call", testStaleConnection},
		{"a distant server's timeout names CallLimit", testDistantServer},
		{"a restored dump starts a quarantine", testRestoredDump},
		{"two members on one replica set", testSameServer},
		{"SRV", testSRV},
		{"a stalled server", testStalledServer},
		{"a crash and data loss", testCrashAndDataLoss},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, server) })
	}
}

// The requests are exact, because the package documentation lists them.
func testRequestsPerLock(t *testing.T, server *testserver.MongoDB) {
	var log commandLog
	c := unused(t, connect(t, server.DSN(), log.option()))
	s := withSlowClocks(t, mongostore.NewDriver(c))
	acceptance.DeclareNew(t, s, request(""))
	// A stall or the background cleanup adds requests, so each sequence need occur only once.
	want := func(what, sequence string, prepare func(), run func()) {
		t.Helper()
		var got string
		for range 100 {
			prepare()
			log.take()
			run()
			if got = names(log.take()); got == sequence {
				return
			}
		}
		t.Errorf("%s sent %q, want %q", what, got, sequence)
	}
	var r quorum.Request
	keys := 0
	acquire, release := func() { acceptance.MustAcquire(t, s, r) }, func() { acceptance.MustRelease(t, s, r) }
	fresh := func() { keys++; r = request(fmt.Sprint(keys)) }
	want("the acquisition of a new key", "insert find hello listCollections", fresh, acquire)
	want("the acquisition of a cached key", "update find hello listCollections", func() { fresh(); acquire(); release(); r = request(r.Key) }, acquire)
	want("a renewal", "update find hello listCollections", func() { fresh(); acquire() }, func() { acceptance.MustExtend(t, s, r) })
	want("a release", "update", func() { fresh(); acquire() }, release)
	share := func() {
		fresh()
		second := request(r.Key)
		r.Mode, second.Mode = quorum.ModeShared, quorum.ModeShared
		acquire()
		acceptance.MustAcquire(t, s, second)
	}
	want("the release of a lock with another holder", "update", share, release)
	other := withSlowClocks(t, mongostore.NewDriver(c))
	want("such a release after a conflict", "update update find hello listCollections update", func() { share(); acceptance.MustExtend(t, other, r) }, release)
	want("a poll after a write", "find", func() { fresh(); acquire() }, func() {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		check(t, s.Watch(ctx, r, func(quorum.Wake) { cancel() }))
	})
	poller := mongostore.NewDriver(c).(mongostore.Poller)
	want("any other poll", "update find hello", fresh, func() {
		_, _, err := poller.Poll(t.Context(), "test.a")
		check(t, err)
	})
	want("a read", "update find hello listCollections", fresh, func() {
		_, err := s.Inspect(t.Context(), r)
		check(t, err)
	})
}

func testTakeover(t *testing.T, server *testserver.MongoDB) {
	const ttl, skew = time.Second, 300 * time.Millisecond
	c := unused(t, connect(t, server.DSN()))
	clock := mongostore.NewDriver(c)
	now := func() time.Time { _, status := eventuallyGet(t, clock, "test.a"); return status.Time }
	crashed, r := storeIn(t, "a", c, mongostore.ClockSkew(skew)), request("job")
	acceptance.DeclareNew(t, crashed, r)
	r.TTL = ttl
	before := now()
	first := acceptance.MustAcquire(t, crashed, r)
	latest := now().Add(ttl + skew + time.Millisecond + ttl/50)
	next := storeIn(t, "a", connect(t, server.DSN()).Collection(c.Name()), mongostore.ClockSkew(skew))
	state, err := next.Inspect(t.Context(), r)
	check(t, err)
	end := state.Time // after a stall, the vote has already ended
	if len(state.Holders) > 0 {
		if end = end.Add(state.Holders[0].Left); end.After(latest) {
			t.Errorf("the vote ends at %v, want at most %v", end, latest)
		}
	}
	if earliest := before.Add(ttl + skew); end.Before(earliest) {
		t.Errorf("the vote ends at %v, want at least %v", end, earliest)
	}
	acceptance.Await(t, "the end of the vote", func() bool { return now().After(end) })
	if g := acceptance.MustAcquire(t, next, request("job")); g.Token <= first.Token {
		t.Errorf("token %d after %d", g.Token, first.Token)
	}
}

func testClientSettings(t *testing.T, server *testserver.MongoDB) {
	var log commandLog
	db := connect(t, server.DSN()+"?w=0&journal=false&readPreference=secondary&readConcernLevel=available&retryWrites=true", log.option(),
		options.Client().SetBSONOptions(&options.BSONOptions{OmitEmpty: true, BinaryAsSlice: true, ZeroStructs: true}).
			SetServerAPIOptions(options.ServerAPI(options.ServerAPIVersion1).SetStrict(true)))
	d := mongostore.NewDriver(db.Collection("settings"))
	version := mustPut(t, d, "test.a", "2", mustPut(t, d, "test.a", "1", ""))
	if item, _ := eventuallyGet(t, d, "test.a"); item.Version != version {
		t.Errorf("Get = %v, want version %s", item, version)
	}
	_, _, err := d.List(t.Context(), "test.", "")
	check(t, err)
	check(t, d.Delete(t.Context(), "test.a", version))
	for _, c := range log.take() {
		w, _ := c.Command.Lookup("writeConcern", "w").StringValueOK()
		journal, _ := c.Command.Lookup("writeConcern", "j").BooleanOK()
		level, _ := c.Command.Lookup("readConcern", "level").StringValueOK()
		readsStatus := c.CommandName == "hello" || c.CommandName == "listCollections"
		if !readsStatus && level != "snapshot" && (w != "majority" || !journal) {
			t.Errorf("unsafe command %s", c.Command)
		}
	}
}

func testCallersTransaction(t *testing.T, server *testserver.MongoDB) {
	c := unused(t, connect(t, server.DSN()))
	d := mongostore.NewDriver(c)
	session, err := c.Database().Client().StartSession()
	check(t, err)
	check(t, session.StartTransaction())
	version, err := d.Put(mongo.NewSessionContext(t.Context(), session), "test.a", []byte("1"), "")
	check(t, err)
	session.EndSession(t.Context()) // aborts the transaction
	if item, _ := eventuallyGet(t, d, "test.a"); item.Version != version || version == "" {
		t.Errorf("Get = %v, want version %q", item, version)
	}
}

func testWriteIsNotResent(t *testing.T, server *testserver.MongoDB) {
	var log commandLog
	d := mongostore.NewDriver(unused(t, connect(t, server.DSN()+"?retryWrites=true&appName=resend&heartbeatFrequencyMS=500", log.option())))
	version := mustPut(t, d, "test.a", "1", "")
	for value, fault := range map[string]testserver.BSON{
		"lost":        {"closeConnection", true},
		"unconfirmed": {"errorLabels", []any{"RetryableWriteError"}, "writeConcernError", testserver.BSON{"code", 91, "errmsg", "shutting down"}},
	} {
		server.MustRun("configureFailPoint", "failCommand", "mode", testserver.BSON{"times", 1},
			"data", append(fault, "failCommands", []any{"update"}, "appName", "resend"))
		log.take()
		_, err := d.Put(t.Context(), "test.a", []byte(value), version)
		acceptance.WantOutcome(t, err, quorum.OutcomeUnknown)
		if got := names(log.take()); got != "update" {
			t.Errorf("a %s write sent %q, want one update", value, got)
		}
		item, _ := eventuallyGet(t, d, "test.a")
		version = item.Version
	}
	server.MustRun("configureFailPoint", "failCommand", "mode", testserver.BSON{"times", 1},
		"data", testserver.BSON{"closeConnection", true, "failCommands", []any{"find"}, "appName", "resend"})
	_, _, _, err := d.PutGet(t.Context(), "test.a", []byte("applied"), version, "test.a")
	acceptance.WantOutcome(t, err, quorum.OutcomeUnknown)
}

// firewall fails the reply to each insert with EACCES, as Linux does after a router has reported
// that traffic is prohibited. That error matches fs.ErrPermission.
type firewall struct {
	net.Conn
	blocked bool
}

func (*firewall) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &firewall{Conn: conn}, nil
}

func (f *firewall) Write(request []byte) (int, error) {
	f.blocked = bytes.Contains(request, []byte("insert\x00"))
	return f.Conn.Write(request)
}

func (f *firewall) Read(reply []byte) (int, error) {
	n, err := f.Conn.Read(reply)
	if f.blocked {
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: syscall.EACCES}
	}
	return n, err
}

func testFirewall(t *testing.T, server *testserver.MongoDB) {
	d := mongostore.NewDriver(unused(t, connect(t, server.DSN(), options.Client().SetDialer(new(firewall)))))
	_, err := d.Put(t.Context(), "test.a", []byte("1"), "")
	if item, _ := eventuallyGet(t, d, "test.a"); item.Version == "" {
		t.Fatalf("the write was not applied: %v", err)
	}
	acceptance.WantOutcome(t, err, quorum.OutcomeUnknown)
}

// testFailedConditionIsConfirmed lets a write fail on data that no longer exists when it is read, as
// after a rollback.
func testFailedConditionIsConfirmed(t *testing.T, server *testserver.MongoDB) {
	c := unused(t, connect(t, server.DSN()))
	other := mongostore.NewDriver(c)
	version := mustPut(t, other, "test.a", "1", "")
	rollBack := options.Client().SetMonitor(&event.CommandMonitor{Succeeded: func(ctx context.Context, e *event.CommandSucceededEvent) {
		if e.CommandName == "insert" {
			check(t, other.Delete(ctx, "test.a", version))
		}
	}})
	written := mustPut(t, mongostore.NewDriver(connect(t, server.DSN(), rollBack).Collection(c.Name())), "test.a", "2", "")
	if item, _ := eventuallyGet(t, other, "test.a"); item.Version != written {
		t.Errorf("Get = %v, want version %s", item, written)
	}
}

func listAll(t *testing.T, d kvstore.Driver) map[string]kvstore.Item {
	all := map[string]kvstore.Item{}
	for cursor, more := "", true; more; more = cursor != "" {
		page, next, err := d.List(t.Context(), "test.", cursor)
		check(t, err)
		maps.Copy(all, page)
		cursor = next
	}
	return all
}

func testLargeItems(t *testing.T, server *testserver.MongoDB) {
	d := mongostore.NewDriver(unused(t, connect(t, server.DSN())))
	value := bytes.Repeat([]byte("x"), kvstore.MaxItemSize)
	var keys []string
	for i := range 45 { // more than 16 MiB
		keys = append(keys, fmt.Sprint("test.", i))
		mustPut(t, d, keys[i], string(value), "")
	}
	items, _, err := d.Get(t.Context(), keys...)
	check(t, err)
	listed := listAll(t, d)
	for i, key := range keys {
		if !bytes.Equal(items[i].Value, value) || !bytes.Equal(listed[key].Value, value) {
			t.Errorf("%s: Get returned %d bytes and List %d, want %d", key, len(items[i].Value), len(listed[key].Value), len(value))
		}
	}
}

func testCollation(t *testing.T, server *testserver.MongoDB) {
	c := unused(t, connect(t, server.DSN()))
	check(t, c.Database().CreateCollection(t.Context(), c.Name(), options.CreateCollection().SetCollation(&options.Collation{Locale: "en"})))
	d := mongostore.NewDriver(c)
	for _, key := range []string{"test.0", "test.z", "tests.a", "a.a"} {
		mustPut(t, d, key, "1", "")
	}
	if listed := listAll(t, d); len(listed) != 2 {
		t.Errorf("List = %v, want two items", listed)
	}
}

func testBlockedWrites(t *testing.T, server *testserver.MongoDB) {
	fail := func(mode string) func() {
		return func() {
			server.MustRun("configureFailPoint", "failCommand", "mode", mode,
				"data", testserver.BSON{"errorCode", 14031, "failCommands", []any{"insert", "update"}, "appName", "full"})
		}
	}
	s := storeIn(t, "a", unused(t, connect(t, server.DSN()+"?appName=full")))
	acceptance.Unwritable{Store: s, Reject: fail("alwaysOn"), Accept: fail("off"), Remedy: "free disk space"}.Run(t)
}

func testSameServer(t *testing.T, server *testserver.MongoDB) {
	db := connect(t, server.DSN())
	acceptance.SameServer(t, storeIn(t, "a", unused(t, db)), storeIn(t, "b", unused(t, db)))
}

func testStalledServer(t *testing.T, server *testserver.MongoDB) {
	s := open(t, server.DSN()+"?collection=stalled")
	acceptance.DeclareNew(t, s.(quorum.HighWater), request(""))
	server.Stall()
	defer server.Resume()
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(100*time.Millisecond, cancel).Stop()
	_, err := s.Acquire(ctx, request("job"))
	wantError(t, err, context.Canceled, "")
	check(t, s.(*mongostore.Store).Close())
}

func testCrashAndDataLoss(t *testing.T, server *testserver.MongoDB) {
	s, r := open(t, server.DSN()+"?collection=crash&serverSelectionTimeoutMS=1000"), request("job")
	acceptance.DeclareNew(t, s.(quorum.HighWater), r)
	acceptance.MustAcquire(t, s, r)
	outcome := func() (o quorum.Outcome) {
		acceptance.Await(t, "a response", func() bool {
			_, err := s.Acquire(t.Context(), request("job"))
			o = quorum.OutcomeOf(err)
			return o != quorum.OutcomeUnknown && o != quorum.OutcomeUndelivered
		})
		return o
	}
	server.Restart()
	if got := outcome(); got != quorum.OutcomeContended {
		t.Errorf("after a crash, the outcome is %v, want contended", got)
	}
	server.Wipe()
	if got := outcome(); got != quorum.OutcomeQuarantined {
		t.Errorf("after data loss, the outcome is %v, want quarantined", got)
	}
}

func TestNewRejectsInvalidArguments(t *testing.T) {
	_, err := mongostore.New("a", nil)
	wantError(t, err, quorum.ErrInvalidOption, "no database")
	db := connect(t, "mongodb://"+testserver.RefusingAddr(t))
	_, err = mongostore.New("", db)
	wantError(t, err, quorum.ErrInvalidOption, "name")
	_, err = mongostore.New("a", db.Client().Database("local"))
	wantError(t, err, quorum.ErrInvalidOption, "reserves")
}
