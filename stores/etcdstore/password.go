package etcdstore

import (
	"cmp"
	"context"
	"errors"
	"reflect"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/credentials"
)

// requester returns the relay, which shares logins, or the client itself if it has no relay.
func (s *Store) requester() *clientv3.Client { return cmp.Or(s.relay(), s.client()) }

// logIn gives the client a new auth token, as its unexported method getToken does.
func (s *Store) logIn(ctx context.Context) error {
	c := s.client()
	switch reply, err := c.Authenticate(ctx, c.Username, c.Password); {
	case err == nil:
		tokenHolder(c).UpdateAuthToken(reply.Token)
	case errors.Is(err, rpctypes.ErrAuthNotEnabled):
		tokenHolder(c).UpdateAuthToken("")
	default:
		return err
	}
	return nil
}

// tokenHolder returns the credentials that add the auth token to the requests of c, or nil.
func tokenHolder(c *clientv3.Client) credentials.PerRPCCredentialsBundle {
	holder, _ := field[credentials.PerRPCCredentialsBundle](c, "authTokenBundle")
	return holder
}

// kv returns the KV for one request. It never bypasses a wrapper that the application has installed, such
// as a namespace.
func (s *Store) kv(ctx context.Context) (clientv3.KV, error) {
	switch c, relay := s.client(), s.relay(); {
	case relay == nil:
		return c.KV, nil
	case isWrapped(c.KV, relay.KV, clientv3.RetryKVClient(c)):
		return c.KV, s.logins.refreshIfIdle(ctx)
	default:
		return relay.KV, nil
	}
}

// lessor is like kv for Grant and TimeToLive.
func (s *Store) lessor(ctx context.Context) (clientv3.Lease, error) {
	switch c, relay := s.client(), s.relay(); {
	case relay == nil:
		return c.Lease, nil
	case isWrapped(c.Lease, relay.Lease, clientv3.RetryLeaseClient(c)):
		return c.Lease, s.logins.refreshIfIdle(ctx)
	default:
		return relay.Lease, nil
	}
}

// isWrapped reports whether a KV or Lease has another type than plain, or another gRPC client than plainRemote.
func isWrapped[R any](service, plain any, plainRemote R) bool {
	if reflect.TypeOf(service) != reflect.TypeOf(plain) {
		return true
	}
	remote, _ := field[R](service, "remote")
	return !reflect.DeepEqual(remote, plainRemote)
}
