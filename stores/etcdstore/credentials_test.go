//go:build unix

package etcdstore

import (
	"context"
	"net"
	"net/url"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// electingServer has a leader from the third login on.
type electingServer struct {
	etcdserverpb.UnimplementedAuthServer
	logins atomic.Int32
}

func (s *electingServer) Authenticate(context.Context, *etcdserverpb.AuthenticateRequest) (*etcdserverpb.AuthenticateResponse, error) {
	if s.logins.Add(1) < 3 {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	return &etcdserverpb.AuthenticateResponse{Token: "token"}, nil
}

func TestFirstLoginWaitsForALeader(t *testing.T) {
	listener, err := net.Listen("tcp", net.JoinHostPort(testserver.Host(), "0"))
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	etcdserverpb.RegisterAuthServer(server, new(electingServer))
	go func() { _ = server.Serve(listener) }() // ends with Stop
	defer server.Stop()
	dsn := &url.URL{Scheme: "etcd", User: url.UserPassword("worker", "secret"), Host: listener.Addr().String(), RawQuery: "name=a"}
	opened, err := open(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	s := opened.(*Store)
	defer s.Close()
	if err := s.connect(t.Context()); err != nil {
		t.Error(err)
	}
}
