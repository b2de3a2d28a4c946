package etcdstore

import (
	"context"
	"errors"
	"fmt"
	"net/url"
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
func currentLogin(source *credentials.Source) []grpc.DialOption {
	var last atomic.Pointer[url.Userinfo] // the credentials that obtained the auth token
	last.Store(source.DSN().User)
	userChanged := func() bool { return last.Load().Username() != source.DSN().User.Username() }
	unary := func(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if method == etcdserverpb.Auth_Authenticate_FullMethodName {
			user := source.DSN().User
			password, _ := user.Password()
			err := next(ctx, method, &etcdserverpb.AuthenticateRequest{Name: user.Username(), Password: password}, reply, c, options...)
			if err == nil {
				last.Store(user)
			}
			return err
		}
		if userChanged() {
			return asPreviousUser(next(ctx, method, req, reply, c, options...))
		}
		return next(ctx, method, req, reply, c, options...)
	}
	stream := func(ctx context.Context, desc *grpc.StreamDesc, c *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		changed := userChanged()
		opened, err := next(ctx, desc, c, method, options...)
		if err == nil && changed {
			return previousUserStream{opened}, nil
		}
		return opened, err
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
}

type previousUserStream struct{ grpc.ClientStream }

func (s previousUserStream) RecvMsg(m any) error { return asPreviousUser(s.ClientStream.RecvMsg(m)) }

func asPreviousUser(err error) error {
	if errors.Is(rpctypes.Error(err), rpctypes.ErrPermissionDenied) {
		return errPreviousUser
	}
	return err
}

// errPreviousUser causes a login; see [tokenRejected].
var errPreviousUser = fmt.Errorf("the auth token belongs to the previous user: %w", rpctypes.ErrPermissionDenied)
