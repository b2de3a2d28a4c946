//go:build unix

package etcdstore_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/quorumlock/quorum/stores/etcdstore"
)

// renewalCounter counts the keep-alive messages that an application's interceptors see.
type renewalCounter struct{ streamed, unary atomic.Int32 }

func (c *renewalCounter) onStream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := next(ctx, desc, cc, method, opts...)
	if err != nil || method != etcdserverpb.Lease_LeaseKeepAlive_FullMethodName {
		return stream, err
	}
	return countedStream{stream, &c.streamed}, nil
}

type countedStream struct {
	grpc.ClientStream
	sent *atomic.Int32
}

func (s countedStream) SendMsg(m any) error {
	s.sent.Add(1)
	return s.ClientStream.SendMsg(m)
}

// countCalls counts the unary calls of a method, including those that are never sent.
func countCalls(name string, calls *atomic.Int32) grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if method == name {
			calls.Add(1)
		}
		return next(ctx, method, req, reply, cc, opts...)
	})
}

// renewer returns a store with a supplied client, and a function that renews one lease through it.
func (p passwordServer) renewer(t *testing.T, options ...grpc.DialOption) (*etcdstore.Store, func(int) error) {
	t.Helper()
	c := workerClient(t, p.Addr, options...)
	s := store(t, c)
	lease, err := c.Grant(t.Context(), 600)
	if err != nil {
		t.Fatal(err)
	}
	return s, func(int) error { return etcdstore.RenewLease(s, t.Context(), lease.ID) }
}

func TestInterceptorsSeeEveryRenewalWithFewLogins(t *testing.T) {
	t.Parallel()
	server := newPasswordServer(t)
	var seen renewalCounter
	_, renew := server.renewer(t, grpc.WithChainStreamInterceptor(seen.onStream), countCalls(etcdserverpb.Lease_LeaseKeepAlive_FullMethodName, &seen.unary))
	if err := renew(0); err != nil || seen.streamed.Swap(0) != 1 {
		t.Errorf("a single renewal = %v, and did not pass the stream interceptor once", err)
	}
	server.burst(t, "renewals", 0, renew)
	if n := seen.streamed.Load(); n != burstSize {
		t.Errorf("the stream interceptor saw %d of %d renewals", n, burstSize)
	}
	server.setPassword(t, password)
	server.burst(t, "renewals with an expired token", fewLogins, renew)
	if n := seen.unary.Load(); n != 0 {
		t.Errorf("%d renewals were unary calls", n)
	}
}

func TestDefaultCallOptionsApplyToRenewals(t *testing.T) {
	t.Parallel()
	var signer keepAliveSigner
	_, renew := newPasswordServer(t).renewer(t, grpc.WithDefaultCallOptions(grpc.PerRPCCredentials(&signer)))
	if err := renew(0); err != nil || !signer.signed.Load() {
		t.Errorf("renewal = %v, signed = %v; want it to carry the credentials of the call option", err, signer.signed.Load())
	}
}

type keepAliveSigner struct{ signed atomic.Bool }

func (s *keepAliveSigner) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	if info, _ := credentials.RequestInfoFromContext(ctx); info.Method == etcdserverpb.Lease_LeaseKeepAlive_FullMethodName {
		s.signed.Store(true)
	}
	return nil, nil
}

func (*keepAliveSigner) RequireTransportSecurity() bool { return false }

func TestSingleRequestWithExpiredTokenCancelsNoLogin(t *testing.T) {
	t.Parallel()
	var attempts atomic.Int32
	server, count := newPasswordServer(t), countCalls(etcdserverpb.Auth_Authenticate_FullMethodName, &attempts)
	s := store(t, workerClient(t, server.Addr, count))
	read := func(int) error { return second(etcdstore.Get(s, t.Context(), "quorum/k")) }
	_, renew := server.renewer(t, count)
	for name, call := range map[string]func(int) error{"renewal": renew, "read": read} {
		for _, current := range []string{"another", password} {
			server.setPassword(t, current)
			attempts.Store(0)
			if err := call(0); (err == nil) != (current == password) || attempts.Load() != 1 {
				t.Errorf("password %q: %s = %v after %d login attempts, want 1", current, name, err, attempts.Load())
			}
		}
	}
}

func TestRenewalsContinueWhileTheOpeningOfAStreamHangs(t *testing.T) {
	t.Parallel()
	var opened atomic.Int32
	hanging, resume, first := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	hangOnce := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		if opened.Add(1) > 1 {
			return next(ctx, desc, cc, method, opts...)
		}
		close(hanging)
		select {
		case <-resume:
		case <-ctx.Done():
		}
		return nil, context.DeadlineExceeded
	}
	server := newPasswordServer(t)
	_, renew := server.renewer(t, grpc.WithChainStreamInterceptor(hangOnce))
	go func() { first <- renew(0) }() // ends once resume is closed, or with the test
	<-hanging
	server.burst(t, "renewals", 0, renew)
	before := opened.Load()
	if err := renew(0); err != nil || opened.Load() != before {
		t.Errorf("a further renewal = %v after %d openings, want it to reuse a stream", err, opened.Load()-before)
	}
	close(resume)
	if err := errors.Join(<-first, renew(0)); err != nil || opened.Load() != before+2 {
		t.Errorf("later renewals = %v after %d openings, want one each", err, opened.Load()-before)
	}
}

func TestReplacedInterceptorKeepsAllStreamsAndSharesLogins(t *testing.T) {
	t.Parallel()
	var seen renewalCounter
	var attempts atomic.Int32
	server := newPasswordServer(t)
	s, renew := server.renewer(t, grpc.WithStreamInterceptor(seen.onStream), countCalls(etcdserverpb.Auth_Authenticate_FullMethodName, &attempts))
	if err := renew(0); err != nil {
		t.Fatal(err)
	}
	server.burst(t, "renewals", 0, renew)
	if n := seen.streamed.Load(); n != burstSize+1 {
		t.Errorf("the interceptor saw %d of %d renewals", n, burstSize+1)
	}
	server.setPassword(t, password)
	before := server.Logins()
	attempts.Store(0)
	server.burst(t, "reads", fewLogins, func(int) error { return second(etcdstore.Get(s, t.Context(), "quorum/k")) })
	await(t, slack, "every login to reach the server", func() bool { return int(attempts.Load()) <= server.Logins()-before })
}

func TestInterceptorThatOverwritesMetadataSurvivesExpiredToken(t *testing.T) {
	t.Parallel()
	overwrite := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		return next(metadata.NewOutgoingContext(ctx, metadata.Pairs("tenant", "a")), desc, cc, method, opts...)
	}
	server := newPasswordServer(t)
	s, renew := server.renewer(t, grpc.WithChainStreamInterceptor(overwrite))
	if err := renew(0); err != nil {
		t.Fatal(err)
	}
	server.setPassword(t, password)
	server.burst(t, "renewals", fewLogins, renew)
	server.setPassword(t, password)
	server.burst(t, "reads", fewLogins, func(int) error { return second(etcdstore.Get(s, t.Context(), "quorum/k")) })
}

func TestStreamWithPreviousTokenCausesNoSecondLogin(t *testing.T) {
	t.Parallel()
	var logins atomic.Int32
	server := newPasswordServer(t)
	s, renew := server.renewer(t, countCalls(etcdserverpb.Auth_Authenticate_FullMethodName, &logins))
	for range 2 {
		logins.Store(0)
		if _, err := etcdstore.Get(s, t.Context(), "quorum/k"); err != nil {
			t.Fatal(err)
		}
		if err := renew(0); err != nil || logins.Load() > 1 {
			t.Errorf("renewal = %v after %d logins for one expired token", err, logins.Load())
		}
		server.setPassword(t, password)
	}
}
