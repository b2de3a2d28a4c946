//go:build linux

package redisstore_test

import (
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestSentinelFailover(t *testing.T) {
	t.Parallel()
	acceptance.Failover{
		Start: func(t *testing.T) (string, func()) {
			primary := testserver.Redis(t)
			addReplicas(t, primary, 2)
			node := testserver.Redis(t, testserver.Sentinel("main", primary, 1, time.Minute))
			return node.Addr, func() {
				c := client(t, node.Addr)
				await(t, "the failover to start", func() bool { return c.Do(t.Context(), "sentinel", "failover", "main").Err() == nil })
				await(t, "the failover to end", func() bool { return !contains(c.Info(t.Context(), "sentinel").Val(), primary.Addr+",") })
			}
		},
		Clients: clientKinds{
			"DSN client": func(t *testing.T, addr string) quorum.Store { return fromDSN(t, "redis+sentinel://"+addr+"/main") },
			"user client": func(t *testing.T, addr string) quorum.Store {
				c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "main", SentinelAddrs: []string{addr}})
				t.Cleanup(func() { _ = c.Close() })
				return store(t, c)
			},
		},
	}.Run(t)
}

func TestSentinelDSNWithAuthenticationAndTLS(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	primary := testserver.Redis(t, testserver.RedisMutualTLS(certs), testserver.RedisConfig("user app on >horse ~* &* +@all"))
	addReplicas(t, primary, 1)
	host, port, _ := net.SplitHostPort(primary.TLSAddr)
	sentinel := testserver.Redis(t, testserver.RedisMutualTLS(certs), testserver.Sentinel("unused", primary, 2, time.Minute),
		testserver.RedisConfig("sentinel monitor main "+host+" "+port+" 2", "tls-replication yes",
			"user default off", "user watcher on >staple &* +@all"))
	dsn := func(password, master, sentinelPassword string) string {
		return "valkeys+sentinel://app:" + password + "@" + sentinel.TLSAddr + "/" + master + "/2?" + files(certs.CA, certs.Client) +
			"&sentinel_username=watcher&sentinel_password=" + sentinelPassword
	}
	if text := acceptance.CollectErrors(t, fromDSN(t, dsn("horse", "main", "staple"))); text != "" {
		t.Error(text)
	}
	if keyspace := client(t, primary.Addr).Info(t.Context(), "keyspace").Val(); !contains(keyspace, "db2:") {
		t.Errorf("database 2 is empty: %s", keyspace)
	}
	for bad, want := range map[string]string{
		dsn("wrong", "main", "staple"):               "the user or the password",
		dsn("horse", "other", "staple"):              "does not monitor this master name",
		dsn("horse", "main", "wrong"):                "sentinel_password",
		"redis+sentinel://" + primary.Addr + "/main": "is not a Sentinel",
	} {
		if _, err := fromDSN(t, bad).Acquire(t.Context(), request("k", owner())); err == nil || !contains(err.Error(), want) {
			t.Errorf("Acquire = %v, want an error that mentions %q", err, want)
		}
	}
}

// Clients receive a password before the Sentinels require it, so that none of them is locked out.
func TestSentinelPasswordWorksBeforeAndAfterItIsRequired(t *testing.T) {
	t.Parallel()
	primary := testserver.Redis(t)
	addReplicas(t, primary, 1)
	sentinel := testserver.Redis(t, testserver.Sentinel("main", primary, 1, time.Minute))
	dsn := "redis+sentinel://" + sentinel.Addr + "/main?sentinel_password=staple&client_name=billing"
	if _, err := fromDSN(t, dsn).Inspect(t.Context(), request("k", owner())); err != nil {
		t.Errorf("before the password is required: %v", err)
	}
	mustDo(t, client(t, sentinel.Addr), "acl", "setuser", "default", ">staple")
	if _, err := fromDSN(t, dsn+"2").Inspect(t.Context(), request("k", owner())); err != nil {
		t.Fatalf("after the password is required: %v", err)
	}
	if clients := client(t, primary.Addr).ClientList(t.Context()).Val(); !contains(clients, "name=billing2") {
		t.Errorf("no connection to the primary has the client name: %s", clients)
	}
}

func TestUnresponsiveSentinelIsSkipped(t *testing.T) {
	t.Parallel()
	primary := testserver.Redis(t)
	addReplicas(t, primary, 1)
	sentinel := testserver.Redis(t, testserver.Sentinel("main", primary, 1, time.Minute))
	silent := testserver.NewProxy(t, sentinel.Addr)
	silent.Silence()
	s := fromDSN(t, "redis+sentinel://"+silent.Addr+","+sentinel.Addr+"/main?read_timeout=1h&dial_timeout=1h")
	if _, err := s.Inspect(t.Context(), request("k", owner())); err != nil {
		t.Error(err)
	}
}
