//go:build linux

package redisstore_test

import (
	"errors"
	"io/fs"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// holdOn initializes a store and acquires a lock on it.
func holdOn(t *testing.T, s quorum.Store) quorum.Request {
	t.Helper()
	r := request("k", owner())
	r.TTL, r.MaxTTL = time.Hour, time.Hour
	declareNewFor(t, s.(*redisstore.Store), r)
	mustAcquire(t, s, r)
	return r
}

func TestRotatedDSNAppliesToRunningStore(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t, testserver.RedisConfig("user blue on >old ~* &* +@all", "user green on >new ~* &* +@all"))
	s, rotate := acceptance.OpenRotatable(t, redisstore.Opener(), "redis://blue:old@"+node.Addr)
	r := holdOn(t, s)
	rotate("redis://green:new@" + node.Addr)
	mustDo(t, client(t, node.Addr), "acl", "deluser", "blue")
	acceptance.AwaitRenewal(t, s, r)
}

func TestRotatedSentinelPasswordAppliesToRunningStore(t *testing.T) {
	t.Parallel()
	primary := testserver.Redis(t)
	addReplicas(t, primary, 1)
	sentinel := testserver.Redis(t, testserver.Sentinel("main", primary, 1, time.Minute))
	admin := client(t, sentinel.Addr)
	mustDo(t, admin, "acl", "setuser", "watcher", "on", ">old", "allchannels", "+@all")
	dsn := "redis+sentinel://" + sentinel.Addr + "/main?sentinel_username=watcher&sentinel_password="
	s, rotate := acceptance.OpenRotatable(t, redisstore.Opener(), dsn+"old")
	r := holdOn(t, s)
	rotate(dsn + "new")
	mustDo(t, admin, "acl", "setuser", "watcher", "<old", ">new")
	mustDo(t, admin, "client", "kill", "user", "watcher")
	mustDo(t, client(t, primary.Addr), "client", "kill", "type", "normal")
	acceptance.AwaitRenewal(t, s, r)
}

func TestReplacedCertificatesApplyToRunningStore(t *testing.T) {
	t.Parallel()
	c := testserver.NewCertificates(t)
	node := testserver.Redis(t, testserver.RedisMutualTLS(c))
	s := fromDSN(t, "rediss://"+node.TLSAddr+"?"+files(c.CA, c.Client))
	r, admin := holdOn(t, s), client(t, node.Addr)
	c.Replace(t)
	mustDo(t, admin, "config", "set", "tls-session-caching", "no") // any TLS change makes the server read its files
	mustDo(t, admin, "client", "kill", "type", "normal")
	acceptance.AwaitRenewal(t, s, r)
}

func TestRejectedLoginIsPaused(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t, testserver.RedisConfig("user app on >right ~* &* +@all"))
	acceptance.PausesLogins(t, redisstore.Opener(),
		func(password string) string { return "redis://app:" + password + "@" + node.Addr },
		func(password string) { mustDo(t, client(t, node.Addr), "acl", "setuser", "app", ">"+password) })
}

func TestOutageAfterRejectedLoginsIsNotTakenForAnother(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t, testserver.RedisConfig("user app on >right ~* &* +@all"))
	s := fromDSN(t, "redis://app:wrong@"+node.Addr)
	rejected := func() bool {
		_, err := s.Acquire(t.Context(), request("k", owner()))
		return errors.Is(err, fs.ErrPermission)
	}
	await(t, "a rejection", rejected)
	time.Sleep(200 * time.Millisecond) // the next pause is this long
	await(t, "another rejection", rejected)
	node.Terminate()
	await(t, "a failed connection", func() bool { return !rejected() })
	if rejected() {
		t.Error("a server that is down was reported to reject the login")
	}
}
