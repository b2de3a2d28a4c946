package kubestore_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
)

func TestServerThatRejectsWritesIsUnavailable(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t)
	for name, c := range map[string]struct {
		status meta.Status
		remedy string
	}{
		"full":   {meta.Status{Code: http.StatusInternalServerError, Message: "etcdserver: mvcc: database space exceeded"}, "disarm the alarm"},
		"policy": {meta.Status{Code: http.StatusForbidden, Reason: meta.StatusReasonForbidden, Message: `admission webhook "x" denied the request`}, "admission policies"},
	} {
		c.status.TypeMeta, c.status.Status = meta.TypeMeta{Kind: "Status", APIVersion: "v1"}, meta.StatusFailure
		var rejects atomic.Bool
		rest := client(t, node, func(next http.RoundTripper) http.RoundTripper {
			return roundTripper(func(r *http.Request) (*http.Response, error) {
				if r.Method == http.MethodGet || !rejects.Load() {
					return next.RoundTrip(r)
				}
				w := httptest.NewRecorder()
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(int(c.status.Code))
				err := json.NewEncoder(w).Encode(c.status)
				return w.Result(), err
			})
		})
		acceptance.Unwritable{
			Store: store(t, rest, kubestore.Prefix(name)), Remedy: c.remedy,
			Reject: func() { rejects.Store(true) }, Accept: func() { rejects.Store(false) },
		}.Run(t)
	}
}

func TestReadOnlyAccountCanMonitor(t *testing.T) {
	t.Parallel()
	role := strings.Replace(documentedRole(t), ", create, update, delete", "", 1)
	node := testserver.Leases(t, testserver.LeasesRole(role))
	acceptance.ReadOnlyAccount(t, open(t, node.Kubeconfig(node.Admin)), open(t, node.Kubeconfig(node.User)))
}
