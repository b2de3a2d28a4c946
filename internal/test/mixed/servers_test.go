//go:build linux

package mixed

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
	"github.com/quorumlock/quorum/stores/etcdstore"
	"github.com/quorumlock/quorum/stores/pgstore"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// ttl is a short TTL that every kind of store accepts.
const ttl = 2 * time.Second

var openers = []quorum.Opener{redisstore.Opener(), etcdstore.Opener(), consulstore.Opener(), pgstore.Opener()}

// server is a server of any kind. Each subtest uses a separate namespace on it.
type server struct {
	kind string
	dsn  func(name, namespace string) string
	wipe func(ctx context.Context, namespace string) error // deletes all data in a namespace
}

var namespaces atomic.Int32

func newNamespace() string { return fmt.Sprintf("space_%d", namespaces.Add(1)) }

// member opens a store from its DSN and closes it when the test ends.
func (s server) member(t *testing.T, name, namespace string) acceptance.Member {
	t.Helper()
	dsn, err := url.Parse(s.dsn(name, namespace))
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range openers {
		for _, scheme := range o.Schemes {
			if scheme != dsn.Scheme {
				continue
			}
			store, err := o.Open(t.Context(), dsn)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				if c, ok := store.(interface{ Close() error }); ok {
					_ = c.Close()
				}
			})
			return acceptance.Member{Store: store, Forget: func() {
				if err := s.wipe(t.Context(), namespace); err != nil {
					t.Fatal(err)
				}
			}}
		}
	}
	t.Fatalf("no opener for %s", dsn.Scheme)
	return acceptance.Member{}
}

func redisServer(t *testing.T) server {
	node := testserver.Redis(t)
	client := redis.NewClient(&redis.Options{Addr: node.Addr, ReadTimeout: time.Minute})
	t.Cleanup(func() { _ = client.Close() })
	return server{
		kind: "redis",
		dsn: func(name, namespace string) string {
			return "redis://" + node.Addr + "?name=" + name + "&prefix=" + namespace
		},
		wipe: func(ctx context.Context, _ string) error {
			return client.FlushAll(ctx).Err() // subtests run sequentially
		},
	}
}

func etcdServer(t *testing.T) server {
	node := testserver.Etcd(t)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{node.Addr}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return server{
		kind: "etcd",
		dsn: func(name, namespace string) string {
			return "etcd://" + node.Addr + "?name=" + name + "&prefix=" + namespace
		},
		wipe: func(ctx context.Context, namespace string) error {
			_, err := client.Delete(ctx, namespace, clientv3.WithPrefix())
			return err
		},
	}
}

func consulServer(t *testing.T) server {
	node := testserver.Consul(t)
	return server{
		kind: "consul",
		dsn: func(name, namespace string) string {
			return "consul://" + node.Addr + "?name=" + name + "&prefix=" + namespace + "&min-ttl=1s"
		},
		wipe: func(ctx context.Context, namespace string) error {
			r, err := http.NewRequestWithContext(ctx, http.MethodDelete, "http://"+node.Addr+"/v1/kv/"+namespace+"?recurse", nil)
			if err != nil {
				return err
			}
			reply, err := http.DefaultClient.Do(r)
			if err != nil {
				return err
			}
			if reply.StatusCode != http.StatusOK {
				err = errors.New(reply.Status)
			}
			return errors.Join(err, reply.Body.Close())
		},
	}
}

func postgresServer(t *testing.T) server {
	node := testserver.Postgres(t, testserver.PostgresDurable())
	return server{
		kind: "postgres",
		dsn:  func(name, namespace string) string { return node.URL() + "&name=" + name + "&schema=" + namespace },
		wipe: func(ctx context.Context, namespace string) error {
			c, err := pgx.Connect(ctx, node.URL())
			if err != nil {
				return err
			}
			_, err = c.Exec(ctx, "truncate "+namespace+".lock")
			return errors.Join(err, c.Close(ctx))
		},
	}
}

// members opens a store on each server, all in one new namespace, and creates any tables that they
// need.
func members(t *testing.T, servers []server) []acceptance.Member {
	t.Helper()
	namespace := newNamespace()
	var all []acceptance.Member
	for i, s := range servers {
		m := s.member(t, fmt.Sprintf("%s-%d", s.kind, i), namespace)
		acceptance.SetUp(t, m.Store)
		all = append(all, m)
	}
	return all
}

func kindsOf(servers []server) string {
	var kinds []string
	for _, s := range servers {
		kinds = append(kinds, s.kind)
	}
	return strings.Join(kinds, ", ")
}
