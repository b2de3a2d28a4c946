package etcdstore

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// newRelay returns a client that sends its requests on the connection of c, which adds the auth token.
// It returns nil if c has no password, or if the etcd client or gRPC has changed incompatibly.
//
// An etcd client with a password logs in for every stream and every rejected request, and its interceptors
// cannot be changed. The relay has the same retries, interceptors and call options, but no password. Its unary
// calls pass through intercept after etcd's interceptor and before the application's.
func newRelay(c *clientv3.Client, intercept grpc.UnaryClientInterceptor) (relay *clientv3.Client) {
	if c.Username == "" || c.Password == "" {
		return nil
	}
	config, hasConfig := field[clientv3.Config](c, "cfg")
	settings, hasSettings := callSettingsOf(c.ActiveConnection())
	if compatible := hasConfig && hasSettings && tokenHolder(c) != nil && closedClientIntercepts(); !compatible {
		return nil
	}
	unary := func(ctx context.Context, method string, req, reply any, _ *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		err := intercept(ctx, method, req, reply, c.ActiveConnection(), next, options...)
		if err != nil { // etcd's interceptor consults these settings next, and the application can change them
			clientv3.WithZapLogger(c.GetLogger())(relay)
			relay.SetEndpoints(c.Endpoints()...)
		}
		return err
	}
	stream := func(ctx context.Context, desc *grpc.StreamDesc, _ *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		paceStream(ctx)
		return next(ctx, desc, c.ActiveConnection(), method, options...)
	}
	config.DialOptions, config.Logger = relayOptions(settings, unary, stream), c.GetLogger()
	return closedClient(config)
}

// relayOptions places unary and stream before the application's interceptors. It takes those from the
// connection's settings, because the application may have reused the slice of its original options.
func relayOptions(s callSettings, unary grpc.UnaryClientInterceptor, stream grpc.StreamClientInterceptor) []grpc.DialOption {
	options := []grpc.DialOption{grpc.WithDefaultCallOptions(s.defaults...)}
	replacesUnary, replacesStream := replacedInterceptors(s)
	if replacesUnary {
		options = append(options, grpc.WithUnaryInterceptor(unary), grpc.WithChainUnaryInterceptor(s.unary))
	} else {
		options = append(options, grpc.WithChainUnaryInterceptor(unary), grpc.WithChainUnaryInterceptor(s.chainedUnary...))
	}
	if replacesStream {
		return append(options, grpc.WithStreamInterceptor(stream), grpc.WithChainStreamInterceptor(s.stream))
	}
	return append(options, grpc.WithChainStreamInterceptor(stream), grpc.WithChainStreamInterceptor(s.chainedStream...))
}

// streamRetryPause equals the etcd client's default pause between the attempts of a unary call.
const streamRetryPause = 25 * time.Millisecond

type pacedStreamsKey struct{}

// withPacedStreams makes the relay pause before each stream but the first. KeepAliveOnce retries without a pause.
func withPacedStreams(ctx context.Context) context.Context {
	return context.WithValue(ctx, pacedStreamsKey{}, new(atomic.Bool))
}

func paceStream(ctx context.Context) {
	opened, paced := ctx.Value(pacedStreamsKey{}).(*atomic.Bool)
	if !paced {
		return
	}
	if isRetry := opened.Swap(true); isRetry {
		time.Sleep(streamRetryPause)
	}
}

// closedClient returns a client that never connects and has no goroutines, or nil if config is invalid.
func closedClient(config clientv3.Config) *clientv3.Client {
	// Each of these settings would make the client send a request.
	config.Username, config.Password = "", ""
	config.DialTimeout, config.AutoSyncInterval, config.RejectOldCluster = 0, 0, false
	c, err := clientv3.New(config)
	if err != nil {
		return nil
	}
	_ = c.Close() // it has no connection
	return c
}

// closedClientIntercepts reports whether the calls of a closed client reach its interceptors, which gRPC
// does not promise.
var closedClientIntercepts = sync.OnceValue(func() bool {
	c := referenceClient(dropAllCalls()...)
	if c == nil || c.ActiveConnection() == nil {
		return false
	}
	_, unaryErr := c.Grant(context.Background(), 1)
	_, streamErr := c.ActiveConnection().NewStream(context.Background(), &grpc.StreamDesc{}, "")
	return unaryErr == nil && streamErr == nil
})
