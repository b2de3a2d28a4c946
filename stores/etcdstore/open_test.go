package etcdstore_test

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

func TestDefaultStoreNames(t *testing.T) {
	acceptance.WantStoreNames(t, etcdstore.Opener(), map[string]string{
		"etcd://h":                                    "etcd://h:2379",
		"etcd://h/":                                   "etcd://h:2379",
		"etcd://h:1?prefix=quorum":                    "etcd://h:1",
		"etcd://user:secret@b:1,a:2/":                 "etcd://a:2,b:1",
		"etcd://a:2,b:1":                              "etcd://a:2,b:1",
		"etcds://h:1?prefix=other":                    "etcds://h:1?prefix=other",
		"etcd://h:1?prefix=other&name=first":          "first",
		"etcd://[::1]:1":                              "etcd://[::1]:1",
		"etcd://10.0.0.1:2379,10.0.0.2,10.0.0.1:2379": "etcd://10.0.0.1:2379,10.0.0.2:2379",
	})
}

func TestOpenerRejectsInvalidDSNs(t *testing.T) {
	for _, dsn := range []string{
		"etcd:127.0.0.1", "etcd:///", "etcd://:2379", "etcd://h:", "etcd://h/path", "etcd://h#x", "etcd://h?retries=3",
		"etcd://h?cacert=x", "etcds://h?cacert=missing.pem", "etcds://h?cert=missing.pem", "etcd://h?prefix=", "etcd://h?prefix=a/",
	} {
		u, err := url.Parse(dsn)
		if err != nil {
			t.Fatal(err)
		}
		query := u.Query()
		query.Set("name", "a")
		u.RawQuery = query.Encode()
		if _, err := etcdstore.Opener().Open(t.Context(), u); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("Open(%s) = %v, want ErrInvalidOption", dsn, err)
		}
	}
}

func TestClientIsNeverClosed(t *testing.T) {
	_, c, _ := fresh(t)
	s, err := etcdstore.New("b", c, etcdstore.Prefix("other"))
	if err != nil {
		t.Fatal(err)
	}
	l, err := quorum.New(s)
	if err == nil {
		err = errors.Join(l.Close(t.Context()), s.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Get(t.Context(), "k"); err != nil {
		t.Errorf("the client is unusable after the store was closed: %v", err)
	}
	for _, wrong := range []error{second(etcdstore.New("", c)), second(etcdstore.New("a", nil)), second(etcdstore.New("a", c, nil))} {
		if !errors.Is(wrong, quorum.ErrInvalidOption) {
			t.Errorf("New = %v, want ErrInvalidOption", wrong)
		}
	}
}

func TestLabelIsShownAndTheOwnerIsNot(t *testing.T) {
	_, _, s := fresh(t)
	r := newRequest("k", owner())
	r.Label = "host-7 pid 4711"
	g := mustAcquire(t, s, r)
	state, err := s.Inspect(t.Context(), r)
	if err != nil || len(state.Holders) != 1 {
		t.Fatal(state, err)
	}
	h := state.Holders[0]
	if h.Label != r.Label || h.Token != g.Token || h.Owner != r.Owner.Digest() || h.Left <= 0 || h.Left > maxTTL+time.Second {
		t.Errorf("%+v", h)
	}
	if strings.Contains(fmt.Sprintf("%+v", state), r.Owner.Hex()) {
		t.Error("Inspect reveals the owner ID")
	}
}

func TestAdviceReportsQuotaAndAlarms(t *testing.T) {
	_, _, s := fresh(t)
	if all := s.Advice(); len(all) != 0 {
		t.Errorf("Advice for a new server = %q, want none", all)
	}
	for what, status := range map[string]*etcdserverpb.StatusResponse{
		"uses 1700 of its 2048 MiB quota": {Version: "3.7.3", DbSizeInUse: 1700 << 20, DbSizeQuota: 2 << 30},
		"uses 1800 MiB":                   {Version: "3.5.13", DbSizeInUse: 1800 << 20},
		"raised an alarm: NOSPACE of 1":   {Version: "3.7.3", Errors: []string{"NOSPACE of 1"}},
	} {
		if all := etcdstore.AdviceOf(status); len(all) != 1 || !strings.Contains(all[0], what) {
			t.Errorf("advice = %q, want one that contains %q", all, what)
		}
	}
}

func TestAdviceReportsGRPCProxy(t *testing.T) {
	t.Parallel()
	node, _, _ := fresh(t)
	s := store(t, clientOf(t, clientv3.Config{Endpoints: []string{testserver.EtcdGRPCProxy(t, node)}}))
	await(t, slack, "advice about the proxy", func() bool {
		_, _ = s.Inspect(t.Context(), newRequest("k", owner()))
		return strings.Contains(strings.Join(s.Advice(), "\n"), "gRPC proxy, which is not supported")
	})
}

func TestDatabaseAboveDefaultQuotaGetsNoAdviceIfQuotaIsUnknown(t *testing.T) {
	if all := etcdstore.AdviceOf(&etcdserverpb.StatusResponse{Version: "3.5.13", DbSizeInUse: 3 << 30}); all != nil {
		t.Errorf("advice = %q, want none", all)
	}
}

// TestDocumentedLimits compares the documentation with the store's
// limits. Comments name the tests that show the other statements.
func TestDocumentedLimits(t *testing.T) {
	s, err := etcdstore.New("a", new(clientv3.Client))
	if err != nil {
		t.Fatal(err)
	}
	want := quorum.Limits{
		MinTTL: time.Second, Grain: time.Second, MaxKey: 512, Reach: quorum.ReachCluster, Shares: true, Watches: true, Queues: true,
		Forgets: true, Cost: 2,
	}
	l := s.Limits()
	if l != want {
		t.Errorf("Limits = %+v, want %+v", l, want)
	}
	acceptance.WantDocumented(t, "Extend and Release normally take one") // TestRoundTrips
	wantInManual(t,
		"etcd rounds TTLs up to whole seconds",
		"expires up to a second after its TTL", // TestLockOfKilledHolderExpires
	)
}

// wantInManual fails the test unless the store's page contains each of texts, ignoring line breaks.
func wantInManual(t *testing.T, texts ...string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/stores/etcd.md")
	if err != nil {
		t.Fatal(err)
	}
	words := strings.Join(strings.Fields(string(page)), " ")
	for _, text := range texts {
		if !strings.Contains(words, text) {
			t.Errorf("docs/stores/etcd.md does not contain %q", text)
		}
	}
}

func TestRotatedDSNAppliesToRunningStore(t *testing.T) {
	t.Parallel()
	node, c := guarded(t)
	declareNew(t, store(t, c))
	s, rotate := acceptance.OpenRotatable(t, etcdstore.Opener(), "etcd://worker:"+password+"@"+node.Addr)
	r, ctx := newRequest("k", owner()), t.Context()
	mustAcquire(t, s, r)
	rotate("etcd://successor:new@" + node.Addr)
	root := clientOf(t, clientv3.Config{Endpoints: []string{node.Addr}, Username: "root", Password: "root"})
	if err := errors.Join(
		second(root.UserAdd(ctx, "successor", "new")), second(root.UserGrantRole(ctx, "successor", "locks")), second(root.UserDelete(ctx, "worker")),
	); err != nil {
		t.Fatal(err)
	}
	acceptance.AwaitRenewal(t, s, r)
}
