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
		if s.relay() != nil { // the etcd client would log in here, which keeps the token valid for the application too
			s.logins.refreshEarly(ctx, stream.nextLogin, s.logins.observeToken(), renewalReserve)
		}
	}
	ttl, err := stream.renew(ctx, s.requester().ActiveConnection(), id)
	if err == nil {
		s.streams.put(stream)
		return ttl > 0, nil
	}
	stream.cancel()
	if err = rpctypes.Error(err); errors.Is(err, rpctypes.ErrNoLeader) {
		return false, err
	}
	if !errors.Is(context.Cause(ctx), errUnneeded) {
		s.streams.discard() // the others may lead to the same failed member
	}
	for try, nextLogin := 1, stream.nextLogin; ctx.Err() == nil; try++ {
		hadCurrentToken := nextLogin == s.logins.upcoming()
		if hadCurrentToken && tokenRejected(err) && s.relay() != nil { // without a relay, the client logs in for every stream
			if err := s.logins.await(ctx, nextLogin); err != nil {
				return false, err
			}
		}
		nextLogin = s.logins.upcoming()
		err = s.keepAliveOnce(ctx, id, err)
		switch {
		case errors.Is(err, rpctypes.ErrLeaseNotFound):
			return false, nil
		case try == renewTries || (!tokenRejected(err) && !errors.Is(err, io.EOF)): // EOF hides why a stream was rejected
			return err == nil, err
		}
	}
	return false, ctx.Err()
}

// keepAliveOnce renews a lease on a new stream after failure. It uses the application's Lease wrapper, which
// logs in for each call, unless the renewal only needed a new auth token.
func (s *Store) keepAliveOnce(ctx context.Context, id clientv3.LeaseID, failure error) (err error) {
	lessor := s.requester().Lease
	if !tokenRejected(failure) {
		if lessor, err = s.lessor(ctx); err != nil {
			return err
		}
	}
	_, err = lessor.KeepAliveOnce(withPacedStreams(ctx), id)
	return err
}

// keepAliveStream carries one renewal at a time. The server handles the requests of
// a stream in order, and an expired lease blocks it for up to half a second.
type keepAliveStream struct {
	rpc       etcdserverpb.Lease_LeaseKeepAliveClient // nil before the first renewal
	ctx       context.Context
	cancel    context.CancelFunc
	idle      *time.Timer // cancels the stream while it is pooled
	connected int64       // the value of Store.reconnected at creation
	nextLogin *login      // replaces the auth token with which the stream was opened
}

// renew returns the lease's TTL, which is not positive if it has expired. The stream
// is unusable after an error.
func (k *keepAliveStream) renew(ctx context.Context, conn *grpc.ClientConn, id clientv3.LeaseID) (ttl int64, err error) {
	stop := context.AfterFunc(ctx, k.cancel) // ends without blocking
	defer stop()
	if k.rpc == nil {
		if k.rpc, err = etcdserverpb.NewLeaseClient(conn).LeaseKeepAlive(k.ctx); err != nil {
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
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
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
