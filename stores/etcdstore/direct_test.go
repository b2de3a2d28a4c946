package etcdstore

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// headerProxy renews a lease only if the request has the header "tenant".
type headerProxy struct {
	etcdserverpb.UnimplementedLeaseServer
	rejection error // nil reports that the lease does not exist
	rejected  atomic.Int32
}

func (p *headerProxy) LeaseKeepAlive(stream etcdserverpb.Lease_LeaseKeepAliveServer) error {
	if _, err := stream.Recv(); err != nil {
		return err
	}
	if len(metadata.ValueFromIncomingContext(stream.Context(), "tenant")) > 0 {
		return stream.Send(&etcdserverpb.LeaseKeepAliveResponse{TTL: 15})
	}
	p.rejected.Add(1)
	if p.rejection != nil {
		return p.rejection
	}
	return stream.Send(&etcdserverpb.LeaseKeepAliveResponse{})
}

func TestRenewalsUseTheInterceptorsIfAProxyNeedsThem(t *testing.T) {
	addHeader := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		return next(metadata.AppendToOutgoingContext(ctx, "tenant", "a"), method, req, reply, cc, opts...)
	}
	for name, rejection := range map[string]error{"rejected": status.Error(codes.PermissionDenied, "no tenant"), "misrouted": nil} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			proxy, server := &headerProxy{rejection: rejection}, grpc.NewServer()
			etcdserverpb.RegisterLeaseServer(server, proxy)
			go server.Serve(listener) // ends with Stop
			defer server.Stop()
			c, err := clientv3.New(clientv3.Config{
				Endpoints: []string{listener.Addr().String()}, DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(addHeader)},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			c.Username, c.Password = "worker", "secret"
			s := new(Store)
			s.connected.Store(c)
			for range 5 {
				if alive, err := s.renewOnce(t.Context(), 1); !alive || err != nil {
					t.Fatalf("renewal = %v, %v; want the lease to be alive", alive, err)
				}
			}
			if n := proxy.rejected.Load(); n != 1 {
				t.Errorf("the proxy rejected %d streams, want only the first", n)
			}
		})
	}
}
