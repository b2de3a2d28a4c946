package kubestore_test

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// kubeconfig writes a kubeconfig for a cluster that does not exist.
func kubeconfig(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	text := `apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "https://` + testserver.RefusingAddr(t) + `"}}]
users: [{name: u, user: {token: s3cret}}]
contexts: [{name: here, context: {cluster: c, user: u}}, {name: there, context: {cluster: c, user: u}}]
current-context: here
`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestDefaultNamesDistinguishKeyspaces(t *testing.T) {
	file := "kubeconfig=" + kubeconfig(t)
	acceptance.WantStoreNames(t, kubestore.Opener(), map[string]string{
		"kube://locks?" + file:                               "kube://locks",
		"kube://locks/?" + file + "&prefix=quorum":           "kube://locks",
		"kube://locks?" + file + "&context=there":            "kube://locks?context=there",
		"kube://locks?" + file + "&context=there&prefix=b":   "kube://locks?context=there&prefix=b",
		"kube://locks?" + file + "&context=there&name=first": "first",
	})
}

func TestOpenerRejectsInvalidDSNs(t *testing.T) {
	t.Setenv("KUBECONFIG", kubeconfig(t)) // has no effect
	file := "kubeconfig=" + kubeconfig(t)
	for dsn, want := range map[string]string{
		"kube:locks":                           "must have the form",
		"kube:///?" + file:                     "must have the form",
		"kube://locks/path?" + file:            "must have the form",
		"kube://locks:443?" + file:             "must have the form",
		"kube://token@locks?" + file:           "must have the form",
		"kube://locks?retries=3&" + file:       "retries",
		"kube://locks?prefix=a.b&" + file:      "Prefix",
		"kube://locks?context=nowhere&" + file: "nowhere",
		"kube://locks":                         "set the kubeconfig parameter",
		"kube://locks?context=here":            "requires the kubeconfig parameter",
		"kube://locks?kubeconfig=/not/there":   "/not/there",
		"kube://Locks.x?" + file:               "not a valid namespace name",
	} {
		u, err := url.Parse(dsn)
		if err != nil {
			t.Fatal(err)
		}
		query := u.Query()
		query.Set("name", "a")
		u.RawQuery = query.Encode()
		_, err = kubestore.Opener().Open(t.Context(), u)
		if !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("Open(%s) = %v, want ErrInvalidOption containing %q", dsn, err, want)
		}
	}
}

func TestInvalidOptionsFailImmediately(t *testing.T) {
	var c rest.Interface = &rest.RESTClient{}
	for name, make := range map[string]func() (*kubestore.Store, error){
		"no name":      func() (*kubestore.Store, error) { return kubestore.New("", c, "locks") },
		"no client":    func() (*kubestore.Store, error) { return kubestore.New("a", nil, "locks") },
		"no namespace": func() (*kubestore.Store, error) { return kubestore.New("a", c, "") },
		"no option":    func() (*kubestore.Store, error) { return kubestore.New("a", c, "locks", nil) },
		"no prefix":    func() (*kubestore.Store, error) { return kubestore.New("a", c, "locks", kubestore.Prefix("")) },
		"a dot":        func() (*kubestore.Store, error) { return kubestore.New("a", c, "locks", kubestore.Prefix("a.b")) },
		"a capital":    func() (*kubestore.Store, error) { return kubestore.New("a", c, "locks", kubestore.Prefix("A")) },
		"too long": func() (*kubestore.Store, error) {
			return kubestore.New("a", c, "locks", kubestore.Prefix(strings.Repeat("a", 64)))
		},
	} {
		if _, err := make(); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("%s: %v, want ErrInvalidOption", name, err)
		}
	}
}
