package etcdstore

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/quorumlock/quorum/internal/opener/credentials"
)

// credentialFields are the parts of a DSN that can be rotated. A user selects no data, but etcd's
// client authenticates only if it was created with a user and a password.
var credentialFields = credentials.Fields{User: true, KeepLogin: true, Parameters: []string{"cacert", "cert", "key"}}

// currentLogin makes the client obtain each auth token with the current user and password of the
// DSN. The client's own copies cannot be replaced without a data race.
//
// The token of a previous user stays valid when that user loses its permissions, so a request that is
// denied with such a token also causes a login.
func currentLogin(source *credentials.Source) grpc.UnaryClientInterceptor {
	var last atomic.Pointer[authToken]
	last.Store(&authToken{user: source.DSN().User.Username()})
	return func(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		user, token := source.DSN().User, last.Load()
		response, isLogin := reply.(*etcdserverpb.AuthenticateResponse)
		if !isLogin {
			err := next(ctx, method, req, reply, c, options...)
			if token.user != user.Username() && errors.Is(rpctypes.Error(err), rpctypes.ErrPermissionDenied) {
				return errPreviousUser
			}
			return err
		}
		if ctx.Value(keepTokenKey{}) != nil {
			response.Token = token.text
			return nil
		}
		password, _ := user.Password()
		err := next(ctx, method, &etcdserverpb.AuthenticateRequest{Name: user.Username(), Password: password}, reply, c, options...)
		if err == nil {
			last.Store(&authToken{user.Username(), response.Token})
		}
		return err
	}
}

type authToken struct{ user, text string }

type keepTokenKey struct{}

// keepToken makes a client from a DSN open a stream with its current auth token instead of logging in.
func keepToken(ctx context.Context) context.Context {
	return context.WithValue(ctx, keepTokenKey{}, true)
}

// errPreviousUser asks [withSharedLogin] for a new auth token.
var errPreviousUser = fmt.Errorf("the auth token belongs to the previous user: %w", rpctypes.ErrPermissionDenied)
