package etcdstore

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// The etcd client's stream interceptor logs in for every stream, and cannot be removed from the
// application's client. This file opens streams directly, without interceptors. They still have the
// connection's credentials, which include the auth token, and its stats handlers, but not its default
// call options.

// directPause is how long renewals use unary calls after a new direct stream has failed and a unary call has
// succeeded. A proxy may require a header that the application's interceptors add.
const directPause = time.Minute

// directConn is a connection whose streams skip its interceptors.
type directConn struct{ *grpc.ClientConn }

func (c directConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	open, err := finalStreamer()
	if err != nil {
		return nil, err
	}
	return open(ctx, desc, c.ClientConn, method, options...)
}

// finalStreamer returns the function with which gRPC opens a stream on any connection. gRPC passes it only
// to interceptors, so it comes from a temporary client, which never connects.
var finalStreamer = sync.OnceValues(func() (open grpc.Streamer, err error) {
	capture := func(_ context.Context, _ *grpc.StreamDesc, _ *grpc.ClientConn, _ string, next grpc.Streamer, _ ...grpc.CallOption) (grpc.ClientStream, error) {
		open = next
		return nil, nil
	}
	idle, err := grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStreamInterceptor(capture))
	if err != nil {
		return nil, err
	}
	defer idle.Close()
	_, err = idle.NewStream(context.Background(), &grpc.StreamDesc{}, "")
	return open, err
})
