package kubestore_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// TestDeniedClientIsNotContention checks that missing permissions are reported as such, and
// never as a held lock.
func TestDeniedClientIsNotContention(t *testing.T) {
	role := strings.Replace(documentedRole(t), "create, ", "", 1)
	node := testserver.Leases(t, testserver.LeasesRole(role))
	admin := open(t, node.Kubeconfig(node.Admin))
	declareNew(t, admin)
	for name, c := range map[string]struct{ token, namespace, want string }{
		"not allowed to create": {node.User, namespace, "grant it get, list, watch, create, update and delete"},
		"another namespace":     {node.User, "other", "grant it get, list, watch, create, update and delete"},
		"unknown token":         {"unknown-s3cret", namespace, "rejected the client's credentials"},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, node.Kubeconfig(c.token), "namespace", c.namespace)
			r := voteRequest("k", owner())
			_, err := s.Acquire(t.Context(), r)
			wantOutcome(t, err, quorum.OutcomeUndelivered)
			if errors.Is(err, quorum.ErrHeld) || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), `kube store a: acquire "k"`) {
				t.Errorf("Acquire = %v, want an error that contains %q", err, c.want)
			}
			wantNoSecrets(t, err, c.token, r.Owner.Hex())
		})
	}
}

// TestDocumentedPermissionsSuffice uses an account with only the documented Role.
func TestDocumentedPermissionsSuffice(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t, testserver.LeasesRole(documentedRole(t)))
	acceptance.BasicOperations(t, func() quorum.Store { return open(t, node.Kubeconfig(node.User)) })
}

func wantNoSecrets(t *testing.T, err error, secrets ...string) {
	t.Helper()
	for _, secret := range secrets {
		if strings.Contains(fmt.Sprintf("%v %+v %#v", err, err, err), secret) {
			t.Errorf("the error reveals the secret %q", secret)
		}
	}
}

// TestServerErrorsAreExplained makes the write of a lock's Lease fail in several ways.
func TestServerErrorsAreExplained(t *testing.T) {
	node := testserver.Leases(t)
	for name, c := range map[string]struct {
		code int
		is   meta.StatusReason
		want string
		left quorum.Outcome
	}{
		"too many requests": {http.StatusTooManyRequests, meta.StatusReasonTooManyRequests, "priority and fairness", quorum.OutcomeUndelivered},
		"etcd is down":      {http.StatusInternalServerError, meta.StatusReasonInternalError, "etcd", quorum.OutcomeUnknown},
		"unavailable":       {http.StatusServiceUnavailable, meta.StatusReasonServiceUnavailable, "is unavailable", quorum.OutcomeUnknown},
		"timeout":           {http.StatusGatewayTimeout, meta.StatusReasonTimeout, "timed out", quorum.OutcomeUnknown},
		"too large":         {http.StatusRequestEntityTooLarge, meta.StatusReasonRequestEntityTooLarge, "too many readers", quorum.OutcomeUndelivered},
		"no response":       {0, "", "context deadline exceeded", quorum.OutcomeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			var requests int
			fault := roundTripper(func(r *http.Request) (*http.Response, error) {
				requests++
				if c.code == 0 {
					return nil, context.DeadlineExceeded
				}
				w := httptest.NewRecorder()
				w.Header().Set("Content-Type", "application/json")
				w.Header().Set("Retry-After", "60") // longer than the call's timeout
				w.WriteHeader(c.code)
				return w.Result(), json.NewEncoder(w).Encode(meta.Status{
					TypeMeta: meta.TypeMeta{Kind: "Status", APIVersion: "v1"}, Status: meta.StatusFailure, Code: int32(c.code), Reason: c.is,
				})
			})
			on := false
			s := store(t, client(t, node, func(rt http.RoundTripper) http.RoundTripper {
				return roundTripper(func(r *http.Request) (*http.Response, error) {
					if on && r.Method == http.MethodPut {
						return fault(r)
					}
					return rt.RoundTrip(r)
				})
			}))
			if step, err := s.ReadStep(t.Context(), voteRequest("", quorum.Owner{})); err != nil {
				t.Fatal(err)
			} else if step.Quarantine != "" {
				declareNew(t, s)
			}
			on = true
			r := voteRequest(name, owner())
			_, err := s.Acquire(t.Context(), r)
			wantOutcome(t, err, c.left)
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("Acquire = %v, want an error that contains %q", err, c.want)
			}
			if requests != 1 {
				t.Errorf("the write was sent %d times, want no retries", requests)
			}
			wantNoSecrets(t, err, node.Admin, r.Owner.Hex())
		})
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestConnectionRefused(t *testing.T) {
	s := open(t, kubeconfig(t))
	_, err := s.Acquire(t.Context(), voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	wantNoSecrets(t, err, "s3cret")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = s.Acquire(ctx, voteRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUndelivered)
}

// TestOpenerUsesTheServiceAccount checks that a DSN without kubeconfig uses the service account and ignores
// KUBECONFIG. The account's files are missing here, which the error must report.
func TestOpenerUsesTheServiceAccount(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
	t.Setenv("KUBERNETES_SERVICE_PORT", "1")
	t.Setenv("KUBECONFIG", kubeconfig(t))
	_, err := quorum.Open(t.Context(), []string{"kube://locks?name=a"}, kubestore.Opener())
	if !errors.Is(err, quorum.ErrInvalidOption) || !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), filepath.Join("serviceaccount", "token")) {
		t.Errorf("Open = %v, want an error that names the service account's token file", err)
	}
}

// TestMutualTLS connects through a proxy that requires a client certificate, as most clusters do.
func TestMutualTLS(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t, testserver.LeasesRole(documentedRole(t)))
	c := testserver.NewCertificates(t)
	addr := proxy(t, node, c)
	dir := t.TempDir()
	n := 0
	dsn := func(scheme, ca string, client testserver.KeyPair) string {
		text := fmt.Sprintf(`apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "%s://%s", certificate-authority: %q}}]
users: [{name: test, user: {client-certificate: %q, client-key: %q}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
`, scheme, addr, ca, client.Cert, client.Key)
		n++
		path := filepath.Join(dir, fmt.Sprint(n))
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return "kube://" + namespace + "?name=a&kubeconfig=" + path
	}
	acceptance.MutualTLS{
		Opener: kubestore.Opener(),
		Good:   dsn("https", c.CA, c.Client),
		Bad: map[string]string{
			dsn("https", c.OtherCA, c.Client):        "the client does not trust the authority",
			dsn("https", c.CA, testserver.KeyPair{}): "the server asks for a client certificate",
			dsn("https", c.CA, c.Expired):            "the client's certificate has expired",
			dsn("http", "", testserver.KeyPair{}):    "the API server requires TLS on this port",
		},
	}.Run(t)
}

// proxy forwards requests that have a client certificate as the restricted user, and returns its
// address.
func proxy(t *testing.T, node *testserver.LeasesNode, c *testserver.Certificates) string {
	t.Helper()
	pool := func(path string) *x509.CertPool {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		all := x509.NewCertPool()
		all.AppendCertsFromPEM(text)
		return all
	}
	pair, err := tls.LoadX509KeyPair(c.Server.Cert, c.Server.Key)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(testserver.Host(), "0"))
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "https", Host: node.Addr})
			r.Out.Header.Set("Authorization", "Bearer "+node.User)
		},
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool(node.CA)}},
		ErrorLog:  log.New(io.Discard, "", 0),
	})
	_ = s.Listener.Close()
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.Listener = listener
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: pool(c.CA)}
	s.StartTLS()
	t.Cleanup(s.Close)
	return listener.Addr().String()
}
