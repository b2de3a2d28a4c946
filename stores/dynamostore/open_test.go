//go:build unix

package dynamostore_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/dynamostore"
)

const tableARN = "arn:aws:dynamodb:eu-west-1:111122223333:table/locks"

func TestDefaultNames(t *testing.T) {
	t.Setenv("AWS_REGION", "us-east-1")
	acceptance.WantStoreNames(t, dynamostore.Opener(), map[string]string{
		"dynamodb://My_locks.v1":                           "dynamodb://My_locks.v1",
		"dynamodb:///" + tableARN:                          "dynamodb://locks?region=eu-west-1",
		"dynamodb://locks/?create=true":                    "dynamodb://locks",
		"dynamodb://locks?region=eu-west-1":                "dynamodb://locks?region=eu-west-1",
		"dynamodb://locks?endpoint=https://127.0.0.1:4567": "dynamodb://locks?endpoint=127.0.0.1:4567",
		"dynamodb://locks?region=eu-west-1&name=a":         "a",
	})
}

func TestInvalidDSNs(t *testing.T) {
	const valid = "dynamodb://locks?region=us-east-1"
	ca := testserver.NewCertificates(t).CA
	for dsn, want := range map[string]string{
		"dynamodb://locks":                                   "no AWS region",
		"dynamodb:///locks?region=us-east-1":                 "has the form",
		"dynamodb://127.0.0.1:4567/locks":                    "has the form",
		"dynamodb://ab?region=us-east-1":                     "table name",
		"dynamodb://id:hunter2@locks":                        "takes no credentials",
		"dynamodb:///" + tableARN + "?region=us-east-1":      "ARN is in region eu-west-1",
		"dynamodb:///" + tableARN + "/index/a":               "table name",
		valid + "&table=x":                                   "table",
		valid + "&create=maybe":                              "true or false",
		valid + "&endpoint=":                                 "endpoint must",
		valid + "&endpoint=127.0.0.1:4567":                   "endpoint must",
		valid + "&endpoint=http://id:hunter2@127.0.0.1:4567": "endpoint must",
		valid + "&endpoint=daxs://127.0.0.1":                 "DAX",
		valid + "&endpoint=http://127.0.0.1&cacert=" + ca:    "require TLS",
		valid + "&name=a;endpoint=http://127.0.0.1:4567":     "invalid parameter",
		valid + "&endpoint=http://[::1%lo]:4567":             "invalid parameter",
		valid + "&name=job#1&endpoint=http://127.0.0.1:4567": "%23",
		valid + "&cacert=/missing":                           "cacert",
	} {
		_, err := quorum.Open(t.Context(), []string{dsn}, dynamostore.Opener())
		if !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v; want ErrInvalidOption with %q and no secret", dsn, err, want)
		}
	}
	if _, err := dynamostore.New("a", nil, "locks"); !errors.Is(err, quorum.ErrInvalidOption) {
		t.Errorf("New without a client = %v, want ErrInvalidOption", err)
	}
}

// dynalite accepts no ARNs, so this test checks the request.
func TestARNSelectsTheTableAndRegion(t *testing.T) {
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- r.Header.Get("Authorization") + string(body)
		http.Error(w, `{"__type":"AccessDeniedException"}`, http.StatusBadRequest)
	}))
	defer server.Close()
	_, err := acceptance.MustOpen(t, dynamostore.Opener(), "dynamodb:///"+tableARN+"?endpoint="+server.URL).Acquire(t.Context(), request("k"))
	wantError(t, err, "IAM policy")
	if got := <-requests; !strings.Contains(got, `"TableName":"`+tableARN+`"`) || !strings.Contains(got, "/eu-west-1/dynamodb/") {
		t.Errorf("the request does not use the ARN and its region: %s", got)
	}
}

func TestConfigurationIsLoadedOnlyForADSN(t *testing.T) {
	t.Setenv("AWS_PROFILE", "missing")
	opener := dynamostore.Opener()
	x := missingTable("http://" + testserver.RefusingAddr(t))
	x.open(t)
	_, err := quorum.Open(t.Context(), []string{x.dsn()}, opener)
	wantError(t, err, "load the AWS configuration", "missing")
}

func TestTLS(t *testing.T) {
	server, files := testserver.Dynalite(t), testserver.NewCertificates(t)
	p := newProxy(t, server.URL())
	pair, err := tls.LoadX509KeyPair(files.Server.Cert, files.Server.Key)
	must(t, err)
	ca, err := os.ReadFile(files.CA)
	must(t, err)
	p.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
	p.TLS.ClientCAs.AppendCertsFromPEM(ca)
	p.Config.ErrorLog = log.New(io.Discard, "", 0)
	p.StartTLS()
	dsn, client := table{p.URL, testserver.DynaliteTable}.dsn(), "&cert="+files.Client.Cert+"&key="+files.Client.Key
	acceptance.MutualTLS{Opener: dynamostore.Opener(), Good: dsn + client + "&cacert=" + files.CA, Bad: map[string]string{
		dsn + client + "&cacert=" + files.OtherCA: "does not trust the authority",
		dsn: "does not trust the authority",
	}}.Run(t)
	reaches := func(s quorum.Store) error {
		store, _ := quorum.As[*dynamostore.Store](s)
		return store.Setup(t.Context())
	}
	if reaches(acceptance.MustOpen(t, dynamostore.Opener(), dsn+"&cacert="+files.CA)) == nil {
		t.Error("the server accepted a client without a certificate")
	}
	replaced := acceptance.MustOpen(t, dynamostore.Opener(), dsn+client+"&cacert="+files.OtherCA)
	must(t, os.WriteFile(files.OtherCA, ca, 0o600))
	must(t, reaches(replaced))
	t.Setenv("AWS_CA_BUNDLE", files.CA)
	must(t, reaches(acceptance.MustOpen(t, dynamostore.Opener(), dsn+client)))
}

func TestOwnedConnections(t *testing.T) {
	runAll(t, map[string]func(*testing.T, *testserver.DynaliteServer){
		"are opened on first use and closed by Close": testConnectionLifetime,
		"are replaced after a timeout":                testDroppedConnections,
		"reset connections cost no read":              testResetConnections,
		"survive a timeout during the handshake":      testSlowHandshake,
	})
}

func testConnectionLifetime(t *testing.T, server *testserver.DynaliteServer) {
	p := newProxy(t, server.URL())
	var open atomic.Int32
	p.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		open.Add(map[http.ConnState]int32{http.StateNew: 1, http.StateClosed: -1}[state])
	}
	p.Start()
	set, err := quorum.Open(t.Context(), []string{missingTable(p.URL).dsn() + "&create=true"}, dynamostore.Opener())
	must(t, err)
	if got := p.requests(); got != "" {
		t.Errorf("Open sent %s", got)
	}
	if errs := acceptance.CollectErrors(t, set.Members()[0]); errs != "" || open.Load() == 0 {
		t.Errorf("got %d open connections and the errors %q, want only the former", open.Load(), errs)
	}
	must(t, set.Close())
	acceptance.Poll(t, time.Minute, "the connections to close", func() bool { return open.Load() == 0 }) // idle ones last 90 s
}

func testDroppedConnections(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	network := testserver.NewProxy(t, p.Listener.Addr().String())
	s, _ := quorum.As[*dynamostore.Store](acceptance.MustOpen(t, dynamostore.Opener(), table{"http://" + network.Addr, x.name}.dsn()))
	const connections = 4
	var arrived, calls sync.WaitGroup
	arrived.Add(connections)
	p.handle("", func(e *exchange) { arrived.Done(); arrived.Wait(); e.forward() })
	for range connections {
		calls.Go(func() { _ = s.Setup(t.Context()) }) // ends with the call
	}
	calls.Wait()
	p.heal()
	network.DropExisting()
	ctx, expire := manualDeadline(t)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { expire() }})
	if _, _, err := s.Driver().Get(ctx, "test.a"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Get on a dropped connection = %v, want DeadlineExceeded", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, _, err := s.Driver().Get(ctx, "test.a")
	must(t, err)
}

func testResetConnections(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	network := testserver.NewProxy(t, p.Listener.Addr().String())
	s, _ := quorum.As[*dynamostore.Store](acceptance.MustOpen(t, dynamostore.Opener(), table{"http://" + network.Addr, x.name}.dsn()))
	acceptance.FillPool(t, network, func() { _ = s.Setup(t.Context()) })
	network.ResetExisting()
	_, _, err := s.Driver().Get(t.Context(), "test.a")
	must(t, err)
}

func TestConnectionThatWasDroppedWhileIdleCostsNoWrite(t *testing.T) {
	const maxIdle = 300 * time.Millisecond
	dynamostore.SetMaxIdle(t, maxIdle)
	x, p := proxied(t, testserver.Dynalite(t))
	network := testserver.NewProxy(t, p.Listener.Addr().String())
	s, _ := quorum.As[*dynamostore.Store](acceptance.MustOpen(t, dynamostore.Opener(), table{"http://" + network.Addr, x.name}.dsn()))
	must(t, s.Setup(t.Context()))
	network.DropExisting()
	<-time.After(2 * maxIdle)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	_, err := s.Driver().Put(ctx, "test.a", []byte("1"), "")
	must(t, err)
}

// If a timeout aborted the connection attempt, a client that needs longer than one call to connect
// would never reach the server.
func testSlowHandshake(t *testing.T, server *testserver.DynaliteServer) {
	p, files := newProxy(t, server.URL()), testserver.NewCertificates(t)
	pair, err := tls.LoadX509KeyPair(files.Server.Cert, files.Server.Key)
	must(t, err)
	ctx, expire := manualDeadline(t)
	returned, handshakes := make(chan struct{}), atomic.Int32{}
	p.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		if handshakes.Add(1) > 1 {
			<-t.Context().Done() // only the first connection can succeed
		}
		expire()
		<-returned
		return nil, nil
	}}
	p.Config.ErrorLog = log.New(io.Discard, "", 0)
	p.StartTLS()
	dsn := table{p.URL, testserver.DynaliteTable}.dsn() + "&cacert=" + files.CA
	s, _ := quorum.As[*dynamostore.Store](acceptance.MustOpen(t, dynamostore.Opener(), dsn))
	_, _, err = s.Driver().Get(ctx, "test.a")
	if close(returned); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Get during the handshake = %v, want DeadlineExceeded", err)
	}
	must(t, s.Setup(t.Context()))
}

// manualDeadline returns a context that times out when expire is called.
func manualDeadline(t *testing.T) (_ context.Context, expire func()) {
	ctx, cancel := context.WithCancel(t.Context())
	return deadlineContext{ctx}, cancel
}

type deadlineContext struct{ context.Context }

func (c deadlineContext) Err() error {
	if c.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}

// The SDK retrieves credentials without the caller's deadline, and all calls wait for that one request.
func TestRequestsForCredentialsTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := dynamostore.CredentialsClient().WithTransportOptions(func(transport *http.Transport) {
			transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
				conn, _ := net.Pipe() // nothing responds
				return conn, nil
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+testserver.Host(), nil)
		must(t, err)
		if _, err := client.Do(r); err == nil || ctx.Err() != nil {
			t.Errorf("Do = %v, want a timeout within a minute", err)
		}
	})
}

// A discovered endpoint would replace the one in the DSN, and the IAM policy does not allow the request.
func TestEndpointsAreNotDiscovered(t *testing.T) {
	t.Setenv("AWS_ENABLE_ENDPOINT_DISCOVERY", "true")
	p := newProxy(t, "")
	p.handle("", func(e *exchange) { e.status, e.output = http.StatusOK, map[string]any{} })
	p.Start()
	x := missingTable(p.URL)
	owned, _ := quorum.As[*dynamostore.Store](acceptance.MustOpen(t, dynamostore.Opener(), x.dsn()))
	for client, s := range map[string]*dynamostore.Store{
		"DSN":    owned,
		"custom": x.open(t, func(o *dynamodb.Options) { o.EndpointDiscovery.EnableEndpointDiscovery = aws.EndpointDiscoveryEnabled }),
	} {
		for range 10 { // discovery runs in the background
			must(t, s.Driver().Delete(t.Context(), "test.a", "old"))
		}
		if got := p.requests(); strings.Contains(got, "DescribeEndpoints") {
			t.Errorf("the %s client sent %s", client, got)
		}
	}
}
