package etcdstore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/credentials"
	"go.etcd.io/etcd/client/v3/namespace"
)

// requester returns the relay, which shares logins, or the client itself if it has no relay.
func (s *Store) requester() *clientv3.Client { return cmp.Or(s.relay(), s.client()) }

// logIn gives the client a new auth token, as its unexported method getToken does.
func (s *Store) logIn(ctx context.Context) error {
	c, start := s.client(), time.Now()
	var token string
	switch reply, err := c.Authenticate(ctx, c.Username, c.Password); {
	case err == nil:
		token = reply.Token
	case !errors.Is(err, rpctypes.ErrAuthNotEnabled):
		return err
	}
	tokenHolder(c).UpdateAuthToken(token)
	s.logins.noteLogin(start)
	return nil
}

// openRelay calls newRelay, and starts to measure the lifetime of the token that the client already has.
func (s *Store) openRelay() *clientv3.Client {
	relay := newRelay(s.client(), s.logins.intercept)
	if relay != nil {
		s.logins.observeToken()
	}
	return relay
}

// authToken returns the current auth token of a client that has a relay.
func (s *Store) authToken() string {
	c := s.client()
	headers, _ := tokenHolder(c).PerRPCCredentials().GetRequestMetadata(c.Ctx()) // it cannot fail
	return headers[rpctypes.TokenFieldNameGRPC]
}

// tokenHolder returns the credentials that add the auth token to the requests of c, or nil.
func tokenHolder(c *clientv3.Client) credentials.PerRPCCredentialsBundle {
	holder, _ := field[credentials.PerRPCCredentialsBundle](c, "authTokenBundle")
	return holder
}

// kv returns the KV for one request. It never bypasses a wrapper that the application has installed.
// A namespace has no state, so it is applied to the relay instead.
func (s *Store) kv(ctx context.Context) (clientv3.KV, error) {
	c, relay := s.client(), s.relay()
	if relay == nil {
		return c.KV, nil
	}
	switch inner, prefix := splitNamespace[string](c.KV, namespace.NewKV, "KV"); {
	case isWrapped(inner, relay.KV, clientv3.RetryKVClient(c)):
		return c.KV, s.logins.refreshIfDue(ctx)
	case prefix != "":
		return namespace.NewKV(relay.KV, prefix), nil
	}
	return relay.KV, nil
}

// lessor is like kv for the requests that concern leases.
func (s *Store) lessor(ctx context.Context) (clientv3.Lease, error) {
	c, relay := s.client(), s.relay()
	if relay == nil {
		return c.Lease, nil
	}
	switch inner, prefix := splitNamespace[[]byte](c.Lease, namespace.NewLease, "Lease"); {
	case isWrapped(inner, relay.Lease, clientv3.RetryLeaseClient(c)):
		return c.Lease, s.logins.refreshIfDue(ctx)
	case prefix != "":
		return namespace.NewLease(relay.Lease, prefix), nil
	}
	return relay.Lease, nil
}
