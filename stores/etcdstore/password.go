package etcdstore

import (
	"context"
	"reflect"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// This file routes the requests of a client with a password through [withSharedLogin]. An interceptor
// cannot do that, because none can be added to the application's client.

func (s *Store) sharesLogins() bool {
	c := s.client()
	return c.Username != "" && c.Password != "" && !s.logins.unavailable.Load()
}

// logIn gives the client a new auth token. The client has no method for that, but logs in before it
// opens a stream. The stream ends with ctx.
func (s *Store) logIn(ctx context.Context) error {
	_, err := s.openWithLogin(ctx, grpc.WaitForReady(true))
	return err
}

// openWithLogin opens a keep-alive stream through the client's interceptors. If the header that etcd's own
// interceptor adds is missing, the application has replaced it, and the store leaves all logins to the client.
func (s *Store) openWithLogin(ctx context.Context, options ...grpc.CallOption) (keepAliveRPC, error) {
	stream, err := etcdserverpb.NewLeaseClient(s.client().ActiveConnection()).LeaseKeepAlive(ctx, options...)
	if err != nil {
		return nil, err
	}
	sent, _ := metadata.FromOutgoingContext(stream.Context())
	s.logins.unavailable.Store(len(sent.Get(rpctypes.MetadataClientAPIVersionKey)) == 0)
	return stream, nil
}

// kv returns the KV for one request. It never bypasses a wrapper that the application has installed, such
// as a namespace.
func (s *Store) kv(ctx context.Context) (clientv3.KV, error) {
	c := s.client()
	if !s.sharesLogins() {
		return c.KV, nil
	}
	if known := s.plainKV.Load(); known != nil && known.original == c.KV {
		return known.replacement, nil
	}
	if !reflect.DeepEqual(c.KV, clientv3.NewKV(c)) { // the type alone would miss a wrapper of the gRPC client
		return c.KV, s.logins.refreshIfIdle(ctx)
	}
	kv := clientv3.NewKVFromKVClient(passwordKV{clientv3.RetryKVClient(c), &s.logins}, c)
	s.plainKV.Store(&plainKV{c.KV, kv})
	return kv, nil
}

// plainKV pairs a client's KV that has no wrapper with an equivalent that shares logins.
type plainKV struct{ original, replacement clientv3.KV }

// lessor is like kv for Grant and TimeToLive, which start nothing that must be closed.
func (s *Store) lessor(ctx context.Context) (clientv3.Lease, error) {
	c := s.client()
	if !s.sharesLogins() {
		return c.Lease, nil
	}
	lessor := clientv3.NewLeaseFromLeaseClient(passwordLease{clientv3.RetryLeaseClient(c), &s.logins}, c, 0)
	if reflect.TypeOf(c.Lease) != reflect.TypeOf(lessor) {
		return c.Lease, s.logins.refreshIfIdle(ctx)
	}
	return lessor, nil
}

type passwordKV struct {
	etcdserverpb.KVClient
	logins *logins
}

func (p passwordKV) Range(ctx context.Context, r *etcdserverpb.RangeRequest, options ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	return withSharedLogin(ctx, p.logins, p.KVClient.Range, r, options)
}

func (p passwordKV) Txn(ctx context.Context, r *etcdserverpb.TxnRequest, options ...grpc.CallOption) (*etcdserverpb.TxnResponse, error) {
	return withSharedLogin(ctx, p.logins, p.KVClient.Txn, r, options)
}

type passwordLease struct {
	etcdserverpb.LeaseClient
	logins *logins
}

func (p passwordLease) LeaseGrant(ctx context.Context, r *etcdserverpb.LeaseGrantRequest, options ...grpc.CallOption) (*etcdserverpb.LeaseGrantResponse, error) {
	return withSharedLogin(ctx, p.logins, p.LeaseClient.LeaseGrant, r, options)
}

func (p passwordLease) LeaseTimeToLive(ctx context.Context, r *etcdserverpb.LeaseTimeToLiveRequest, options ...grpc.CallOption) (*etcdserverpb.LeaseTimeToLiveResponse, error) {
	return withSharedLogin(ctx, p.logins, p.LeaseClient.LeaseTimeToLive, r, options)
}
