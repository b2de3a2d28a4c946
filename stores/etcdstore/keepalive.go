package etcdstore

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// renewTries is the maximum number of keep-alive attempts when etcd rejects the
	// auth token. A member may not know a new token yet, for example after an election.
	renewTries = 3

	streamIdleTimeout = 15 * time.Second
	maxIdleStreams    = 256
)

// renewLease renews a lease through any member that can serve the request.
func (s *Store) renewLease(ctx context.Context, id clientv3.LeaseID) error {
	var sent atomic.Bool
	alive, _, err := hedge(ctx, s, func(ctx context.Context) (bool, error) {
		if sent.Swap(true) {
			s.streams.discard() // they may lead to the same slow member
		}
		return retryRejected(ctx, s.endpointCount(), func(ctx context.Context) (bool, error) { return s.renewOnce(ctx, id) })
	})
	if err == nil && !alive {
		return rpctypes.ErrLeaseNotFound
	}
	return err
}

// renewOnce renews a lease and reports whether it still exists. It prefers a pooled stream, because
// opening one costs more than the renewal. If that fails, it falls back to a call that retries.
func (s *Store) renewOnce(ctx context.Context, id clientv3.LeaseID) (alive bool, err error) {
	stream := s.streams.take(s.client().Ctx(), s.reconnected.Load())
	if stream.rpc == nil {
		stream.nextLogin = s.logins.upcoming()
	}
	ttl, err := stream.renew(ctx, s.openKeepAlive, id)
	if err == nil {
		s.streams.put(stream)
		return ttl > 0, nil
	}
	stream.cancel()
	if err = rpctypes.Error(err); errors.Is(err, rpctypes.ErrNoLeader) {
		return false, err
	}
	if !errors.Is(context.Cause(ctx), errUnneeded) && !errors.Is(err, errAnotherOpening) {
		s.streams.discard() // the others may lead to the same failed member
	}
	if ctx.Err() != nil { // the etcd client would log the failure of another call
		return false, ctx.Err()
	}
	if s.sharesLogins() {
		hadCurrentToken := stream.nextLogin == s.logins.upcoming()
		if hadCurrentToken && tokenRejected(err) { // the etcd client would log the rejection of a unary call
			if err := s.logins.await(ctx, stream.nextLogin); err != nil {
				return false, err
			}
		}
		return s.renewUnary(ctx, id)
	}
	for try := 1; ctx.Err() == nil; try++ {
		_, err := s.client().KeepAliveOnce(ctx, id)
		switch {
		case errors.Is(err, rpctypes.ErrLeaseNotFound):
			return false, nil
		case try == renewTries || (!errors.Is(err, rpctypes.ErrInvalidAuthToken) && !errors.Is(err, io.EOF)): // EOF hides why a stream was rejected
			return err == nil, err
		}
	}
	return false, ctx.Err()
}

// renewUnary renews a lease without a pooled stream. It retries once after any failure, and until ctx
// is done after lost connections.
func (s *Store) renewUnary(ctx context.Context, id clientv3.LeaseID) (alive bool, err error) {
	for first := true; ; first = false {
		ttl, err := withSharedLogin(ctx, &s.logins, s.keepAlive, id, []grpc.CallOption{grpc.WaitForReady(true)})
		switch err = clientv3.ContextError(ctx, err); {
		case err == nil:
			return ttl > 0, nil
		case ctx.Err() != nil, errors.Is(err, rpctypes.ErrNoLeader), !first && status.Code(err) != codes.Unavailable:
			return false, err
		case !first:
			time.Sleep(minLeaderPause)
		}
	}
}

// keepAlive calls etcd's streaming method as a unary one. The server sees a stream with one request, but the
// etcd client does not log in for it. Sharing a stream would instead serialize renewals; see keepAliveStream.
func (s *Store) keepAlive(ctx context.Context, id clientv3.LeaseID, options ...grpc.CallOption) (ttl int64, err error) {
	req, reply := &etcdserverpb.LeaseKeepAliveRequest{ID: int64(id)}, &etcdserverpb.LeaseKeepAliveResponse{}
	err = s.client().ActiveConnection().Invoke(ctx, etcdserverpb.Lease_LeaseKeepAlive_FullMethodName, req, reply, options...)
	return reply.TTL, err
}

type keepAliveRPC = etcdserverpb.Lease_LeaseKeepAliveClient

var errAnotherOpening = errors.New("another keep-alive stream is being opened")

// openKeepAlive opens a stream that ends with ctx. If it cannot avoid the etcd client's login, it opens one
// at a time, so that a burst does not overload the server. It never waits for another's login, which may hang.
func (s *Store) openKeepAlive(ctx context.Context) (keepAliveRPC, error) {
	conn := s.client().ActiveConnection()
	switch {
	case !s.sharesLogins(), s.opened != nil: // see keepToken
		return etcdserverpb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	case s.direct():
		return etcdserverpb.NewLeaseClient(directConn{conn}).LeaseKeepAlive(ctx)
	}
	if locked := s.opening.TryLock(); !locked {
		return nil, errAnotherOpening
	}
	defer s.opening.Unlock()
	return s.openWithLogin(ctx)
}

// keepAliveStream carries one renewal at a time. The server handles the requests of
// a stream in order, and an expired lease blocks it for up to half a second.
type keepAliveStream struct {
	rpc       keepAliveRPC // nil before the first renewal
	ctx       context.Context
	cancel    context.CancelFunc
	idle      *time.Timer // cancels the stream while it is pooled
	connected int64       // the value of Store.reconnected at creation
	nextLogin *login      // replaces the auth token with which the stream was opened
}

// renew returns the lease's TTL, which is not positive if it has expired. The stream
// is unusable after an error.
func (k *keepAliveStream) renew(ctx context.Context, open sender[keepAliveRPC], id clientv3.LeaseID) (ttl int64, err error) {
	stop := context.AfterFunc(ctx, k.cancel) // ends without blocking
	defer stop()
	if k.rpc == nil {
		if k.rpc, err = open(k.ctx); err != nil {
			return 0, err
		}
	}
	// If the server has ended the stream, Send returns io.EOF and Recv returns the reason.
	if err := k.rpc.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: int64(id)}); err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	reply, err := k.rpc.Recv()
	return reply.GetTTL(), err
}

// streamPool holds idle keep-alive streams.
type streamPool struct {
	mu     sync.Mutex
	idle   []*keepAliveStream
	closed bool
}

// take returns the most recently used stream on the current connection, or a new one that ends with ctx.
func (p *streamPool) take(ctx context.Context, connected int64) *keepAliveStream {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.idle) > 0 {
		k := p.idle[len(p.idle)-1]
		p.idle = p.idle[:len(p.idle)-1]
		if k.idle.Stop() && k.connected == connected && k.ctx.Err() == nil {
			return k
		}
		k.cancel()
	}
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(keepToken(ctx)))
	return &keepAliveStream{ctx: ctx, cancel: cancel, connected: connected}
}

func (p *streamPool) put(k *keepAliveStream) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.idle) == maxIdleStreams {
		k.cancel()
		return
	}
	k.idle = time.AfterFunc(streamIdleTimeout, k.cancel) // ends without blocking
	p.idle = append(p.idle, k)
}

// discard closes all idle streams.
func (p *streamPool) discard() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, k := range p.idle {
		k.idle.Stop()
		k.cancel()
	}
	p.idle = nil
}

func (p *streamPool) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.discard()
}
