package etcdstore

import (
	"context"
	"errors"
	"path"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// serverlessStore returns a store whose client has a password and never connects, and the methods that it
// has called. The first call fails with failure.
func serverlessStore(t *testing.T, failure error, options ...grpc.DialOption) (s *Store, methods *[]string) {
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
		DialOptions: append(options, grpc.WithChainUnaryInterceptor(respond)),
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

func TestNamespaceAppliesToTheRelay(t *testing.T) {
	s, _ := serverlessStore(t, nil)
	c := s.client()
	c.KV, c.Lease = namespace.NewKV(c.KV, "team/"), namespace.NewLease(c.Lease, "team/")
	c.KV, c.Lease = namespace.NewKV(c.KV, "app/"), namespace.NewLease(c.Lease, "app/")
	if kv, err := s.kv(t.Context()); err != nil || !reflect.DeepEqual(kv, namespace.NewKV(s.relay().KV, "team/app/")) {
		t.Errorf("the KV is not the relay's in the namespace; error = %v", err)
	}
	if lessor, err := s.lessor(t.Context()); err != nil || !reflect.DeepEqual(lessor, namespace.NewLease(s.relay().Lease, "team/app/")) {
		t.Errorf("the Lease is not the relay's in the namespace; error = %v", err)
	}
}

func TestRelayRunsTheClientsInterceptorsOnItsConnection(t *testing.T) {
	chain := func(i grpc.UnaryClientInterceptor) grpc.DialOption { return grpc.WithChainUnaryInterceptor(i) }
	for name, install := range map[string]func(grpc.UnaryClientInterceptor) grpc.DialOption{"chained": chain, "replaced": grpc.WithUnaryInterceptor} {
		var own, others *grpc.ClientConn
		record := func(seen **grpc.ClientConn) grpc.DialOption {
			return install(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
				*seen = cc
				return next(ctx, method, req, reply, cc, options...)
			})
		}
		options := append(make([]grpc.DialOption, 0, 2), record(&own))
		s, _ := serverlessStore(t, nil, options...)
		own, options[0] = nil, record(&others) // as if the slice were reused for another client
		_, err := newRelay(s.client(), s.logins.intercept).Get(t.Context(), "k")
		if want := s.client().ActiveConnection(); err != nil || own != want || others != nil {
			t.Errorf("%s: the interceptors saw the connections %p and %p, want %p and none; error = %v", name, own, others, want, err)
		}
	}
}

// rejectStreams fails every stream as a gateway without a backend does, and counts them.
func rejectStreams(opened *int) grpc.DialOption {
	return grpc.WithChainStreamInterceptor(func(ctx context.Context, _ *grpc.StreamDesc, _ *grpc.ClientConn, _ string, _ grpc.Streamer, _ ...grpc.CallOption) (grpc.ClientStream, error) {
		*opened++
		return nil, status.Error(codes.Unavailable, "no healthy upstream")
	})
}

func TestFailingRenewalPausesBetweenStreams(t *testing.T) {
	var opened int
	s, _ := serverlessStore(t, nil, rejectStreams(&opened))
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := s.renewOnce(ctx, 1); err == nil || opened > 20 {
		t.Errorf("renewal = %v after %d streams, want an error after at most 20", err, opened)
	}
}

type expiredLeases struct{ clientv3.Lease }

func (expiredLeases) KeepAliveOnce(context.Context, clientv3.LeaseID) (*clientv3.LeaseKeepAliveResponse, error) {
	return nil, rpctypes.ErrLeaseNotFound
}

func TestRenewalFallsBackToTheLeaseWrapper(t *testing.T) {
	s, _ := serverlessStore(t, nil, rejectStreams(new(int)))
	s.client().Lease = expiredLeases{s.client().Lease}
	ctx, cancel := context.WithTimeout(t.Context(), defaultLimit)
	defer cancel()
	if alive, err := s.renewOnce(ctx, 1); alive || err != nil {
		t.Errorf("renewal = %v, %v; want the wrapper's result", alive, err)
	}
}

func TestInterceptorsRunAfterTheirOptionsAreOverwritten(t *testing.T) {
	var calls, streams, chainedStreams int
	unary := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		calls++
		return next(ctx, method, req, reply, cc, options...)
	}
	stream := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		streams++
		return next(ctx, desc, cc, method, options...)
	}
	options := append(make([]grpc.DialOption, 0, 4), grpc.WithUnaryInterceptor(unary), grpc.WithStreamInterceptor(stream), rejectStreams(&chainedStreams))
	s, _ := serverlessStore(t, nil, options...)
	clear(options[:2])
	calls, streams, chainedStreams = 0, 0, 0
	relay := newRelay(s.client(), s.logins.intercept)
	_, _ = relay.Get(t.Context(), "k")
	_, _ = etcdserverpb.NewLeaseClient(relay.ActiveConnection()).LeaseKeepAlive(t.Context())
	if calls != 1 || streams != 1 || chainedStreams != 1 {
		t.Errorf("the interceptors ran %d, %d and %d times, want once each", calls, streams, chainedStreams)
	}
}

func TestEtcdsInterceptorsAreRecognizedWithoutACall(t *testing.T) {
	var opened int
	s, methods := serverlessStore(t, nil, rejectStreams(&opened))
	conn := s.client().ActiveConnection()
	live, _ := callSettingsOf(conn)
	if unary, stream := replacedInterceptors(live); unary || stream || opened+len(*methods) > 0 {
		t.Errorf("replaced = %v and %v, after %d streams and the calls %v", unary, stream, opened, *methods)
	}
}

func TestReplacedInterceptorIsFoundWithoutItsOption(t *testing.T) {
	own := func(context.Context, string, any, any, *grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption) error {
		return nil
	}
	c := closedClient(clientv3.Config{Endpoints: []string{"unix://" + t.TempDir()}, DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(own)}})
	live, _ := callSettingsOf(c.ActiveConnection())
	if unary, stream := replacedInterceptors(live); !unary || stream {
		t.Errorf("unary replaced = %v, stream replaced = %v; want only the first", unary, stream)
	}
}

func TestOtherClosuresAreNotReadAsChains(t *testing.T) {
	plain, _ := referenceSettings()
	numbers := [3]int{len(t.Name()), 7, 7}
	var other grpc.UnaryClientInterceptor = func(context.Context, string, any, any, *grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption) error {
		return status.Errorf(codes.Unknown, "%v", numbers)
	}
	if beginsWith(other, plain.unary, other) {
		t.Error("a closure without interceptors seems to begin with etcd's")
	}
}
