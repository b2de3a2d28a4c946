package etcdstore

import (
	"context"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/quorumlock/quorum/internal/opener/credentials"
)

// credentialFields are the parts of a DSN that can be rotated. A user selects no data, but etcd's
// client authenticates only if it was created with a user and a password.
var credentialFields = credentials.Fields{User: true, KeepLogin: true, Parameters: []string{"cacert", "cert", "key"}}

// currentLogin makes the client obtain each auth token with the current user and password of the
// DSN. The client's own copies cannot be replaced without a data race.
func currentLogin(source *credentials.Source) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if _, ok := req.(*etcdserverpb.AuthenticateRequest); ok {
			user := source.DSN().User
			password, _ := user.Password()
			req = &etcdserverpb.AuthenticateRequest{Name: user.Username(), Password: password}
		}
		return next(ctx, method, req, reply, c, options...)
	}
}
