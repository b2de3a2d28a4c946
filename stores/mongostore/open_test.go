//go:build unix

package mongostore_test

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mongostore"
)

func TestStoreNames(t *testing.T) {
	acceptance.WantStoreNames(t, mongostore.Opener(), map[string]string{
		"mongodb://u:p@b.test:2,a.test:1/locks?replicaSet=rs0&w=1":   "mongodb://a.test:1,b.test:2/locks",
		"mongodb://b.test,a.test/locks/?collection=quorum":           "mongodb://a.test:27017,b.test:27017/locks",
		"mongodb://[::1]/locks?collection=jobs&clock_skew=1s":        "mongodb://[::1]:27017/locks?collection=jobs",
		"mongodb+srv://u:p@db.example.test/locks?srvServiceName=own": "mongodb+srv://db.example.test/locks",
		"mongodb://a.test/locks?name=a":                              "a",
	})
}

func TestInvalidDSNs(t *testing.T) {
	ca := testserver.NewCertificates(t).CA
	for dsn, want := range map[string]string{
		"mongodb://u:secret@a.test": "names no database",
		"mongodb+srv://u:secret@a.example.test/?retryWrites=true&w=majority": "names no database",
		"mongodb+srv://a.example.test:1/locks":                               "has the form",
		"mongodb+srv://a.example.test,b.example.test/locks":                  "has the form",
		"mongodb://u:secret@a.test/admin":                                    "reserves",
		"mongodb://a.test/a/b":                                               "invalid database name",
		"mongodb://a.test/locks?collection=":                                 "invalid collection name",
		"mongodb://a.test/locks?collection=system.x":                         "invalid collection name",
		"mongodb://u:secret@a.test/locks?colection=x":                        `no parameter "colection"`,
		"mongodb://a.test/locks?maxPoolSize=many":                            "maxPoolSize has an invalid value",
		"mongodb://a.test/locks?clock_skew=1":                                "must be a duration",
		"mongodb://a.test/locks?clock_skew=-1s":                              "must not be negative",
		"mongodb://a.test,b.test/locks?directConnection=true":                "direct connection",
		"mongodb://a.test/locks?tls=false&cacert=" + ca:                      "tls cannot be combined",
		"mongodb://a.test/locks?tlsInsecure=true&cacert=" + ca:               "tlsInsecure cannot be combined",
		"mongodb://a.test/locks?cert=" + ca:                                  "cert and key",
	} {
		_, err := quorum.Open(t.Context(), []string{dsn}, mongostore.Opener())
		if wantError(t, err, quorum.ErrInvalidOption, want); err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%v shows the password", err)
		}
	}
}

func TestPastedParametersAreAccepted(t *testing.T) {
	for _, dsn := range []string{ // opening resolves no names
		"mongodb+srv://u:p@c.example.test/locks?retryWrites=true&w=majority&appName=Cluster0",
		"mongodb+srv://c.example.test/locks?authSource=%24external&authMechanism=MONGODB-X509&retryWrites=true&w=majority",
		"mongodb+srv://id:key@c.example.test/locks?authSource=%24external&authMechanism=MONGODB-AWS&authMechanismProperties=AWS_SESSION_TOKEN:t",
		"mongodb://u:p@a.test:27017,b.test:27017/locks?ssl=true&replicaSet=atlas-1-shard-0&authSource=admin&retryWrites=true&w=majority",
		"mongodb://u:p@a.test/locks?authMechanism=DEFAULT",
		"mongodb://a.test/locks?wtimeoutMS=2500&uuidRepresentation=standard&waitQueueTimeoutMS=100&serverSelectionTryOnce=false",
	} {
		open(t, dsn)
	}
}

func TestClientExistsFromFirstUseUntilClose(t *testing.T) {
	running := func() bool {
		stacks := make([]byte, 1<<20)
		return strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "mongo-driver")
	}
	acceptance.Await(t, "the clients of other tests to stop", func() bool { return !running() })
	addr := testserver.RefusingAddr(t)
	s := open(t, "mongodb://"+addr+"/locks?serverSelectionTimeoutMS=50")
	if running() {
		t.Error("opening started a client")
	}
	acceptance.Await(t, "an error that names the cause", func() bool {
		_, err := s.Acquire(t.Context(), request("job"))
		acceptance.WantOutcome(t, err, quorum.OutcomeUndelivered)
		wantError(t, err, nil, "no primary is reachable")
		return strings.Contains(err.Error(), "connection refused")
	})
	if !running() {
		t.Error("a request started no client")
	}
	check(t, s.(*mongostore.Store).Close())
	_, err := s.Acquire(t.Context(), request("job"))
	wantError(t, err, nil, "the store is closed")
	acceptance.Await(t, "the client to stop", func() bool { return !running() })
}

// serveDNS makes every SRV query yield node.example.test, whose address is that of the server. It
// calls known for each query, and reports an unknown name if that returns false.
func serveDNS(t *testing.T, server netip.AddrPort, known func() bool) {
	conn, err := net.ListenPacket("udp", net.JoinHostPort(testserver.Host(), "0"))
	check(t, err)
	nameServer.Store(new(conn.LocalAddr().String()))
	var serving sync.WaitGroup
	t.Cleanup(func() { nameServer.Store(nil); _ = conn.Close(); serving.Wait() })
	const a, txt, srv, options = 1, 16, 33, "replicaSet=quorum"
	records := map[uint16]string{
		a:   string(server.Addr().AsSlice()),
		txt: string(rune(len(options))) + options,
		srv: string(binary.BigEndian.AppendUint16(make([]byte, 4), server.Port())) + "\x04node\x07example\x04test\x00",
	}
	serving.Go(func() { // exits when conn is closed
		for {
			query := make([]byte, 1500)
			_, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			end := 12 + strings.IndexByte(string(query[12:]), 0) + 1 // of the name in the question
			reply := query[:end+4]
			copy(reply[2:], "\x85\x80\x00\x01\x00\x00\x00\x00\x00\x00") // authoritative, without records
			if data := records[binary.BigEndian.Uint16(query[end:])]; !known() {
				reply[3] |= 3
			} else if data != "" {
				reply[7] = 1
				reply = append(append(reply, 0xc0, 12, query[end], query[end+1], 0, 1, 0, 0, 0, 0, 0, byte(len(data))), data...)
			}
			_, _ = conn.WriteTo(reply, from)
		}
	})
}

func testSRV(t *testing.T, server *testserver.MongoDB) {
	var queries atomic.Int64
	var published atomic.Bool
	respond := make(chan struct{})
	serveDNS(t, netip.MustParseAddrPort(server.Addr()), func() bool { queries.Add(1); <-respond; return published.Load() })
	s := open(t, "mongodb+srv://db.example.test/locks?tls=false&collection=srv")
	if queries.Load() != 0 {
		t.Error("opening resolved the name")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := s.Acquire(ctx, request("job"))
	wantError(t, err, context.DeadlineExceeded, "")
	close(respond)
	_, err = s.Acquire(t.Context(), request("job"))
	wantError(t, err, nil, "DNS records of db.example.test")
	published.Store(true)
	acceptance.Cycle(t, initialized(t, s), "job")
}
