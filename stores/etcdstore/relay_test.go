package etcdstore

import (
	"context"
	"errors"
	"path"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// serverlessStore returns a store whose client has a password and never connects, and the methods that it
// has called. The first call fails with failure.
func serverlessStore(t *testing.T, failure error) (s *Store, methods *[]string) {
	t.Helper()
	methods = new([]string)
	respond := func(_ context.Context, method string, _, _ any, cc *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
		if s == nil {
			return nil
		}
		if cc != s.client().ActiveConnection() {
			t.Errorf("%s did not use the client's connection", method)
		}
		if *methods = append(*methods, path.Base(method)); len(*methods) == 1 {
			return failure
		}
		return nil
	}
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"unix://" + t.TempDir()}, Username: "worker", Password: "secret", Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(respond)},
	})
	if err != nil {
		t.Fatal(err)
	}
	if s, err = New("a", c); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = s.Close(), c.Close() })
	if s.relay() == nil {
		t.Fatal("logins are not shared; adapt newRelay to this version of the etcd client and gRPC")
	}
	return s, methods
}

func TestRelayIsUsedUnlessClientIsWrapped(t *testing.T) {
	s, _ := serverlessStore(t, nil)
	c := s.client()
	wantServicesOf := func(what string, want *clientv3.Client) {
		kv, kvErr := s.kv(t.Context())
		lessor, leaseErr := s.lessor(t.Context())
		if err := errors.Join(kvErr, leaseErr); err != nil || kv != want.KV || lessor != want.Lease {
			t.Errorf("%s: correct KV = %v, correct Lease = %v, error = %v", what, kv == want.KV, lessor == want.Lease, err)
		}
	}
	wantServicesOf("no wrappers", s.relay())
	c.KV, c.Lease = struct{ clientv3.KV }{c.KV}, struct{ clientv3.Lease }{c.Lease}
	wantServicesOf("wrappers", c)
	c.KV = clientv3.NewKVFromKVClient(struct{ etcdserverpb.KVClient }{clientv3.RetryKVClient(c)}, c)
	c.Lease = clientv3.NewLeaseFromLeaseClient(struct{ etcdserverpb.LeaseClient }{clientv3.RetryLeaseClient(c)}, c, 0)
	wantServicesOf("wrapped gRPC clients", c)
}

func TestRelayKeepsTheClientsRetries(t *testing.T) {
	read := func(c *clientv3.Client) { _, _ = c.Get(t.Context(), "k") }
	grant := func(c *clientv3.Client) { _, _ = c.Grant(t.Context(), 1) }
	write := func(c *clientv3.Client) { _, _ = c.Txn(t.Context()).Commit() }
	reset := status.Error(codes.Unavailable, "connection reset by peer")
	for _, c := range []struct {
		call    func(*clientv3.Client)
		failure error
		want    string
	}{
		{read, reset, "Range Range"},
		{grant, reset, "LeaseGrant LeaseGrant"},
		{write, reset, "Txn"},
		{write, rpctypes.ErrGRPCNotSupportedForLearner, "Txn Txn"}, // requires the second endpoint
		{write, rpctypes.ErrGRPCInvalidAuthToken, "Txn Authenticate Txn"},
	} {
		s, methods := serverlessStore(t, c.failure)
		s.client().SetEndpoints("unix://"+t.TempDir(), "unix://"+t.TempDir())
		_ = s.Close() // a supplied client stays usable, and logins become synchronous
		if c.call(s.relay()); strings.Join(*methods, " ") != c.want {
			t.Errorf("after %v, the calls were %v, want %s", c.failure, *methods, c.want)
		}
	}
}
