package etcdstore

import (
	"context"
	"reflect"
	"slices"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// newRelay returns a client that sends its requests on the connection of c, which adds the auth token.
// It returns nil if c has no password, or if the etcd client or gRPC has changed incompatibly.
//
// An etcd client with a password logs in for every stream and every rejected request, and its interceptors
// cannot be changed. The relay has the same retries, interceptors and call options, but no password. Its unary
// calls pass through intercept after etcd's interceptor and before the chained ones.
func newRelay(c *clientv3.Client, intercept grpc.UnaryClientInterceptor) (relay *clientv3.Client) {
	config, ok := field[clientv3.Config](c, "cfg")
	if !ok || c.Username == "" || c.Password == "" || tokenHolder(c) == nil || !closedClientIntercepts() {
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
		return next(ctx, desc, c.ActiveConnection(), method, options...)
	}
	redirect := []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
	config.DialOptions, config.Logger = slices.Concat(redirect, config.DialOptions), c.GetLogger()
	return closedClient(config)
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
	unary := func(context.Context, string, any, any, *grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption) error {
		return nil
	}
	stream := func(context.Context, *grpc.StreamDesc, *grpc.ClientConn, string, grpc.Streamer, ...grpc.CallOption) (grpc.ClientStream, error) {
		return nil, nil
	}
	options := []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
	c := closedClient(clientv3.Config{Endpoints: []string{"unused.invalid"}, DialOptions: options, Logger: zap.NewNop()})
	if c == nil || c.ActiveConnection() == nil {
		return false
	}
	_, unaryErr := c.Grant(context.Background(), 1)
	_, streamErr := c.ActiveConnection().NewStream(context.Background(), &grpc.StreamDesc{}, "")
	return unaryErr == nil && streamErr == nil
})

// field reads an unexported field. ok is false unless p points to a struct that has the field with type T.
func field[T any](p any, name string) (value T, ok bool) {
	v := reflect.ValueOf(p)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return value, false
	}
	f := v.Elem().FieldByName(name)
	if !f.IsValid() || f.Type() != reflect.TypeFor[T]() {
		return value, false
	}
	return *(*T)(f.Addr().UnsafePointer()), true
}
