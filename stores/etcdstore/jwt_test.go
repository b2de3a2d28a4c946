//go:build unix

package etcdstore_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

func TestClientWithWrapperReplacesExpiredJWT(t *testing.T) {
	t.Parallel()
	const life = 5 * time.Second
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte("signing key"), 0o600); err != nil {
		t.Fatal(err)
	}
	jwt := fmt.Sprintf("--auth-token=jwt,sign-method=HS256,priv-key=%s,ttl=%v", key, life)
	server := passwordServer{EtcdNode: testserver.Etcd(t, testserver.EtcdFlags("--bcrypt-cost=4", jwt))}
	guard(t, client(t, server.EtcdNode), "worker", password)

	core, logs := observer.New(zap.WarnLevel)
	c := workerClient(t, server.Addr)
	clientv3.WithZapLogger(zap.New(core))(c)
	c.KV, c.Lease = struct{ clientv3.KV }{c.KV}, struct{ clientv3.Lease }{c.Lease}
	s := store(t, c)
	read := func(int) error { return second(etcdstore.Get(s, t.Context(), "quorum/k")) }

	server.burst(t, "reads with a valid token", 1, read)
	for _, token := range []string{"the client's token", "the store's token"} {
		time.Sleep(life)
		server.burst(t, "reads after "+token+" has expired", fewLogins, read)
	}
	if lines := logs.All(); len(lines) > 0 {
		t.Errorf("the client logged %d lines, starting with %q %v", len(lines), lines[0].Message, lines[0].ContextMap())
	}
}
