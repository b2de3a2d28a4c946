package kubestore_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// The store starts with a token and a CA that are no longer valid.
func TestReplacedCredentialsApplyToRunningStore(t *testing.T) {
	t.Parallel()
	holder, node := fresh(t)
	r := voteRequest("k", acceptance.Owner())
	acceptance.MustAcquire(t, holder, r)
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ca, file := testserver.NewCertificates(t).CA, node.Kubeconfig("revoked")
	write(file, strings.Replace(read(file), node.CA, ca, 1))
	s := open(t, file)
	if _, err := s.Extend(t.Context(), r); err == nil {
		t.Fatal("Extend succeeded with the wrong CA")
	}
	write(ca, read(node.CA))
	acceptance.Await(t, "the server to reject the token", func() bool {
		_, err := s.Extend(t.Context(), r)
		return err != nil && !strings.Contains(err.Error(), "x509")
	})
	write(file, strings.Replace(read(file), "revoked", node.Admin, 1))
	acceptance.AwaitRenewal(t, s, r)
}

// An access proxy serves several clusters at one URL, and selects one by the client's credentials.
func TestRunningStoreIgnoresSwitchOfCurrentContext(t *testing.T) {
	t.Parallel()
	var token atomic.Value
	token.Store("east-old")
	proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token.Store(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer proxy.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	write := func(current, eastToken string) {
		text := fmt.Sprintf(`
current-context: %s
clusters: [{name: proxy, cluster: {server: %q, insecure-skip-tls-verify: true}}]
contexts: [{name: east, context: {cluster: proxy, user: east}}, {name: west, context: {cluster: proxy, user: west}}]
users: [{name: east, user: {token: %s}}, {name: west, user: {token: west}}]
`, current, proxy.URL, eastToken)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("east", "east-old")
	s := open(t, file)
	write("west", "east-new")
	acceptance.Await(t, "the store to read the kubeconfig again", func() bool {
		_, _ = s.Extend(t.Context(), voteRequest("k", acceptance.Owner()))
		return token.Load() != "east-old"
	})
	if got := token.Load(); got != "east-new" {
		t.Errorf("the store sent the token %q, want the new token of its original context", got)
	}
}
