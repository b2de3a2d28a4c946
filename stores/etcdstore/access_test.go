package etcdstore_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// The members require client certificates.
func TestConformanceOverTLS(t *testing.T) {
	c := testserver.NewCertificates(t)
	// This is the longest election timeout with a minimum TTL of 2 s, which the suite allows for a TTL of 1 s.
	timeouts := testserver.EtcdFlags("--heartbeat-interval=100", "--election-timeout=1300")
	nodes := testserver.EtcdCluster(t, 3, timeouts, testserver.EtcdTLS(c.CA, c.Server.Cert, c.Server.Key))
	hosts := hostList(nodes)
	files := func(ca string, client testserver.KeyPair) string {
		return "?name=a&prefix=dsn&cacert=" + ca + "&cert=" + client.Cert + "&key=" + client.Key
	}
	plain := testserver.Etcd(t)
	acceptance.MutualTLS{
		Opener: etcdstore.Opener(),
		Good:   "etcds://" + hosts + files(c.CA, c.Client),
		Bad: map[string]string{
			"etcds://" + hosts + files(c.OtherCA, c.Client):            "the client does not trust the authority",
			"etcds://" + hosts + "?name=a&cacert=" + c.CA:              "client certificate", // the client may see only a closed connection
			"etcds://" + hosts + files(c.CA, c.Expired):                "certificate",
			"etcd://" + hosts + "?name=a":                              "does it speak TLS on this port?",
			"etcd://user:password@" + hosts + "?name=a":                "does it speak TLS on this port?",
			"etcds://" + plain.Addr + files(c.CA, c.Client):            "the server does not speak TLS on this port",
			"etcd://user:password@" + testserver.RefusingAddr(t) + "/": "connection refused",
		},
	}.Run(t)
	conform(t, func() *clientv3.Client {
		return clientOf(t, clientv3.Config{Endpoints: endpoints(nodes), TLS: clientTLS(t, c)})
	})
}

// The server restarts with the certificates of another authority, and the client's files change to match.
func TestReplacedCertificatesApplyToRunningStore(t *testing.T) {
	t.Parallel()
	c := testserver.NewCertificates(t)
	node := testserver.Etcd(t, testserver.EtcdTLS(c.CA, c.Server.Cert, c.Server.Key))
	declareNew(t, store(t, clientOf(t, clientv3.Config{Endpoints: []string{node.Addr}, TLS: clientTLS(t, c)})))
	s := acceptance.MustOpen(t, etcdstore.Opener(), "etcds://"+node.Addr+"?cacert="+c.CA+"&cert="+c.Client.Cert+"&key="+c.Client.Key)
	r := newRequest("k", owner())
	mustAcquire(t, s, r)
	c.Replace(t)
	node.Restart()
	await(t, slack, "a renewal with the new certificates", func() bool { return second(s.Extend(t.Context(), r)) == nil })
}

const password = "s3cret-of-the-test"

// guarded starts a server with authentication. The user of the client that it returns
// has only the documented permissions.
func guarded(t *testing.T) (*testserver.EtcdNode, *clientv3.Client) {
	t.Helper()
	node := testserver.Etcd(t, testserver.EtcdFlags("--auth-token-ttl=2", "--bcrypt-cost=4"))
	guard(t, client(t, node), "worker", password)
	return node, clientOf(t, clientv3.Config{Endpoints: []string{node.Addr}, Username: "worker", Password: password})
}

// guard enables authentication and adds a user with only the documented permissions. If password is
// empty, the user needs a certificate.
func guard(t *testing.T, c *clientv3.Client, user, password string) {
	t.Helper()
	ctx := t.Context()
	end := clientv3.GetPrefixRangeEnd("quorum/")
	for _, err := range []error{
		second(c.UserAdd(ctx, "root", "root")),
		second(c.UserGrantRole(ctx, "root", "root")),
		second(c.RoleAdd(ctx, "locks")),
		second(c.RoleGrantPermission(ctx, "locks", "quorum/", end, clientv3.PermissionType(clientv3.PermReadWrite))),
		second(c.UserAddWithOptions(ctx, user, password, &clientv3.UserAddOptions{NoPassword: password == ""})),
		second(c.UserGrantRole(ctx, user, "locks")),
		second(c.AuthEnable(ctx)),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// The client has a certificate and no password.
func TestClientCertificateIdentifiesUser(t *testing.T) {
	t.Parallel()
	c := testserver.NewCertificates(t)
	nodes := cluster(t, testserver.EtcdTLS(c.CA, c.Server.Cert, c.Server.Key), testserver.EtcdFlags("--bcrypt-cost=4"))
	guard(t, clientOf(t, clientv3.Config{Endpoints: endpoints(nodes), TLS: clientTLS(t, c)}), "client", "")
	acceptance.BasicOperations(t, func() quorum.Store {
		return store(t, clientOf(t, clientv3.Config{Endpoints: endpoints(nodes), TLS: clientTLS(t, c)}))
	})
}

// clientTLS returns the settings of a client with a certificate.
func clientTLS(t *testing.T, c *testserver.Certificates) *tls.Config {
	t.Helper()
	text, err := os.ReadFile(c.CA)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(c.Client.Cert, c.Client.Key)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}
}

func second[T any](_ T, err error) error { return err }

// Requests keep working after the auth token, which lasts two seconds, has expired.
func TestExpiredAuthTokenIsRenewed(t *testing.T) {
	t.Parallel()
	_, c := guarded(t)
	s := store(t, c)
	declareNew(t, s)
	r := newRequest("k", owner())
	held, other := mustAcquire(t, s, r), newRequest("k", owner())
	for range 4 { // outlasts an auth token
		<-time.After(1500 * time.Millisecond)
		if again := mustExtend(t, s, r); again.Token != held.Token {
			t.Fatalf("token %d, want %d", again.Token, held.Token)
		}
		_, err := s.Acquire(t.Context(), other)
		wantOutcome(t, err, quorum.OutcomeContended)
	}
	<-time.After(2500 * time.Millisecond)
	mustRelease(t, s, r)
	mustAcquire(t, s, other)
}

// A stream keeps the auth token with which it was opened, so it rejects new watches once that has expired.
func TestWatchStartsAfterAuthTokenOfStreamExpires(t *testing.T) {
	t.Parallel()
	_, c := guarded(t)
	s := store(t, c)
	watching(t, s, newRequest("first", owner()))
	<-time.After(4 * time.Second)
	watching(t, s, newRequest("second", owner()))
}

// The user has only the permissions that the manual lists.
func TestDocumentedPermissionsSuffice(t *testing.T) {
	t.Parallel()
	wantInManual(t, "the `readwrite` permission on the key prefix `quorum/`")
	nodes := cluster(t, testserver.EtcdFlags("--bcrypt-cost=4"))
	guard(t, client(t, nodes...), "worker", password)
	c := clientOf(t, clientv3.Config{Endpoints: endpoints(nodes), Username: "worker", Password: password})
	acceptance.BasicOperations(t, func() quorum.Store { return store(t, c) })
}

func TestNoSecretInErrors(t *testing.T) {
	node, c := guarded(t)
	_, err := store(t, c, etcdstore.Prefix("elsewhere")).Acquire(t.Context(), newRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	if text := err.Error(); !strings.Contains(text, "grant its role readwrite") || strings.Contains(text, password) {
		t.Errorf("Acquire without permission = %v, want advice and no password", err)
	}
	_, err = store(t, client(t, node)).Acquire(t.Context(), newRequest("k", owner()))
	if wantOutcome(t, err, quorum.OutcomeUndelivered); !strings.Contains(err.Error(), "requires authentication") {
		t.Errorf("Acquire without a user = %v, want an authentication error", err)
	}
	set, err := quorum.Open(t.Context(), []string{"etcd://worker:wrong-" + password + "@" + node.Addr}, etcdstore.Opener())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = set.Close() }()
	_, err = set.Members()[0].Acquire(t.Context(), newRequest("k", owner()))
	if wantOutcome(t, err, quorum.OutcomeUndelivered); !strings.Contains(err.Error(), "rejected the user or the password") || strings.Contains(err.Error(), password) {
		t.Errorf("Acquire with a wrong password = %v, want an authentication error without the password", err)
	}
}

// Opening succeeds even if a server is down.
func TestOpenDoesNotContactServer(t *testing.T) {
	t.Parallel()
	set, err := quorum.Open(t.Context(), []string{"etcd://worker:" + password + "@" + testserver.RefusingAddr(t)}, etcdstore.Opener())
	if err != nil {
		t.Fatal(err)
	}
	_, err = set.Members()[0].Acquire(t.Context(), newRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	if err := set.Close(); err != nil {
		t.Error(err)
	}
	_, err = set.Members()[0].Acquire(t.Context(), newRequest("k", owner()))
	if wantOutcome(t, err, quorum.OutcomeUndelivered); errors.Is(err, quorum.ErrHeld) {
		t.Error(err)
	}
}
