package kubestore_test

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// TestFailover moves an address away from an API server that keeps its connections open, but
// either cannot reach etcd or no longer responds.
func TestFailover(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t)
	pair, err := tls.LoadX509KeyPair(node.CA, strings.TrimSuffix(node.CA, "crt")+"key")
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(pair.Leaf)
	prefix := func(addr string) string {
		_, port, _ := net.SplitHostPort(addr)
		return "port-" + port
	}
	for name, fault := range map[string]http.HandlerFunc{
		"isolated": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "etcdserver: no leader", http.StatusInternalServerError)
		},
		"unresponsive": testserver.Unresponsive,
	} {
		t.Run(name, acceptance.Failover{
			MaxTTL: maxTTL,
			Start:  func(t *testing.T) (string, func()) { return testserver.HTTPFailover(t, node.Addr, config, fault) },
			Clients: map[string]func(*testing.T, string) quorum.Store{
				"DSN": func(t *testing.T, addr string) quorum.Store {
					return open(t, withOwnTransport(t, kubeconfigVia(t, node, addr), node.CA), "prefix", prefix(addr))
				},
				"supplied": func(t *testing.T, addr string) quorum.Store {
					transport := &http.Transport{
						TLSClientConfig: config.Clone(), MaxIdleConnsPerHost: 25, // HTTP/1
						DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
							return new(net.Dialer).DialContext(ctx, network, addr)
						},
					}
					t.Cleanup(transport.CloseIdleConnections)
					c := client(t, node, func(http.RoundTripper) http.RoundTripper { return transport })
					return store(t, c, kubestore.Prefix(prefix(addr)))
				},
			},
		}.Run)
	}
}

func TestServerErrorSparesTheApplicationsWatch(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t)
	var failing atomic.Bool
	c := client(t, node, func(rt http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			response, err := rt.RoundTrip(r)
			if err == nil && failing.CompareAndSwap(true, false) {
				response.StatusCode, response.Header = http.StatusInternalServerError, http.Header{"Content-Type": {"text/plain"}}
			}
			return response, err
		})
	})
	s := store(t, c)
	declareNew(t, s)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	events, err := c.Get().Namespace(namespace).Resource("leases").Param("watch", "true").Stream(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer events.Close()
	failing.Store(true)
	if _, err := s.Inspect(ctx, voteRequest("k", owner())); err == nil {
		t.Fatal("Inspect succeeded despite a server error")
	}
	mustAcquire(t, s, voteRequest("after-the-error", owner()))
	for lines := bufio.NewScanner(events); !strings.Contains(lines.Text(), "after-the-error"); {
		if !lines.Scan() {
			t.Fatalf("the application's watch ended: %v", lines.Err())
		}
	}
}

// withOwnTransport points a kubeconfig at a unique copy of its CA file. Otherwise client-go
// would give a new client the connections of earlier ones with the same TLS settings.
func withOwnTransport(t *testing.T, kubeconfig, ca string) string {
	config, configErr := os.ReadFile(kubeconfig)
	pem, pemErr := os.ReadFile(ca)
	if err := errors.Join(configErr, pemErr,
		os.WriteFile(kubeconfig+".crt", append(pem, rand.Text()...), 0o600),
		os.WriteFile(kubeconfig, []byte(strings.Replace(string(config), ca, kubeconfig+".crt", 1)), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	return kubeconfig
}

func TestDroppedConnectionsFailAtMostTwoCalls(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t)
	p := testserver.NewProxy(t, node.Addr)
	acceptance.DroppedConnections{Store: open(t, kubeconfigVia(t, node, p.Addr)), Forget: p.DropExisting, Other: open(t, node.Kubeconfig(node.Admin))}.Run(t)
}

func TestResetConnectionsFailOneCall(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t)
	p := testserver.NewProxy(t, node.Addr)
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, MaxIdleConnsPerHost: 25, // HTTP/1
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, p.Addr)
		},
	}
	t.Cleanup(transport.CloseIdleConnections)
	c := client(t, node, func(http.RoundTripper) http.RoundTripper { return transport })
	s := store(t, c)
	newClocks(s) // the votes do not expire, however slow the machine is
	declareNew(t, s)
	_ = s.Close() // disables background cleanup, whose reads would use up the dead connections
	first, second := voteRequest("first", owner()), voteRequest("second", owner())
	mustAcquire(t, s, first)
	mustAcquire(t, s, second)
	acceptance.FillPool(t, p, func() { c.Get().Namespace(namespace).Resource("leases").Do(t.Context()) })
	<-time.After(200 * time.Millisecond) // net/http reports idle times that are slightly too short
	p.ResetExisting()
	wantOutcome(t, s.Release(t.Context(), first), quorum.OutcomeUnknown)
	mustRelease(t, s, second)
}

// kubeconfigVia returns a kubeconfig that reaches the node through a proxy at addr.
func kubeconfigVia(t *testing.T, node *testserver.LeasesNode, addr string) string {
	t.Helper()
	text, err := os.ReadFile(node.Kubeconfig(node.Admin))
	if err != nil {
		t.Fatal(err)
	}
	host, _, _ := net.SplitHostPort(node.Addr)
	config := strings.Replace(string(text), node.Addr+`"`, addr+`", tls-server-name: "`+host+`"`, 1)
	file := filepath.Join(t.TempDir(), "kubeconfig")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestThrottledRequestsAreRepeatedOrDelayed(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t)
	var rejections, requests atomic.Int32
	retryAfter := ""
	s := store(t, client(t, node, func(rt http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			if requests.Add(1); r.Method != http.MethodPut || rejections.Add(-1) < 0 {
				return rt.RoundTrip(r)
			}
			w := httptest.NewRecorder()
			w.Header().Set("Retry-After", retryAfter)
			http.Error(w, "Too many requests, please try again later.", http.StatusTooManyRequests)
			return w.Result(), nil
		})
	}))
	declareNew(t, s)
	_ = s.Close() // disables background cleanup, whose requests would be counted
	held := voteRequest("held", owner())
	rejections.Store(2)
	mustAcquire(t, s, held)

	retryAfter = "60"
	rejections.Store(1)
	for call := range 3 {
		requests.Store(0)
		_, err := s.Acquire(t.Context(), voteRequest("k", owner()))
		wantOutcome(t, err, quorum.OutcomeUndelivered)
		if !strings.Contains(err.Error(), "throttling") || call > 0 && requests.Load() > 0 {
			t.Errorf("call %d sent %d requests and returned %v; want a pause that is explained", call, requests.Load(), err)
		}
	}
	mustExtend(t, s, held)
	mustRelease(t, s, held)
}
