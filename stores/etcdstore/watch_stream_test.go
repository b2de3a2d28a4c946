package etcdstore_test

import (
	"context"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"google.golang.org/grpc"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// unanswered is a stream whose requests never reach the server.
type unanswered struct {
	grpc.ClientStream
	onSend func()
}

func (s unanswered) SendMsg(any) error { s.onSend(); return nil }

// An open stream would keep its connection open after a reconnection has replaced it.
func TestWatchThatEndsBeforeItIsEstablishedClosesItsStream(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	streams := make(chan context.Context, 1)
	intercept := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, cc, method, opts...)
		return unanswered{stream, func() { streams <- ctx; cancel() }}, err
	}
	c := clientOf(t, clientv3.Config{
		Endpoints: []string{testserver.Etcd(t).Addr}, DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(intercept)},
	})
	if err := store(t, c).Watch(ctx, newRequest("k", quorum.Owner{}), func(quorum.Wake) {}); err != nil {
		t.Fatal(err)
	}
	stream := <-streams
	await(t, slack, "the stream to be closed", func() bool { return stream.Err() != nil })
}

// rejecting reports each new watch as rejected, as etcd does for an expired auth token.
type rejecting struct {
	grpc.ClientStream
	onReject func()
}

func (s rejecting) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if r, ok := m.(*etcdserverpb.WatchResponse); ok && err == nil && r.Created {
		r.WatchId, r.Canceled, r.CancelReason = clientv3.InvalidWatchID, true, rpctypes.ErrGRPCInvalidAuthToken.Error()
		s.onReject()
	}
	return err
}

func TestWatchThatIsCanceledWhileItIsRejectedReturns(t *testing.T) {
	node := testserver.Etcd(t)
	for range 5 { // about half of the attempts deadlock the etcd client
		ctx, cancel := context.WithCancel(t.Context())
		intercept := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			stream, err := open(ctx, desc, cc, method, opts...)
			return rejecting{stream, cancel}, err
		}
		s := store(t, clientOf(t, clientv3.Config{Endpoints: []string{node.Addr}, DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(intercept)}}))
		done := make(chan error, 1)
		go func() { done <- s.Watch(ctx, newRequest("k", quorum.Owner{}), func(quorum.Wake) {}) }()
		await(t, slack, "Watch to return", func() bool { return len(done) > 0 })
	}
}

func TestWatchUsesTheNamespaceOfTheClient(t *testing.T) {
	c := client(t, testserver.Etcd(t))
	c.KV, c.Watcher = namespace.NewKV(c.KV, "app/"), namespace.NewWatcher(c.Watcher, "app/")
	s, r := store(t, c), newRequest("k", owner())
	declareNew(t, s)
	wakes, _ := watching(t, s, newRequest("k", quorum.Owner{}))
	mustAcquire(t, s, r)
	mustRelease(t, s, r)
	if w := next(t, wakes); w.Kind != quorum.WakeChanged {
		t.Errorf("the release was reported as %v", w.Kind)
	}
}
