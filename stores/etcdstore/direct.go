package etcdstore

import (
	"context"
	"reflect"
	"runtime"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// The etcd client's stream interceptor logs in for every stream, and cannot be removed from the
// application's client. This file opens streams directly, if that skips nothing else. They still have the
// connection's credentials, which include the auth token, and its stats handlers.

// allowsDirect reports whether the application has given conn neither stream interceptors nor default call
// options. gRPC has no accessor for them. If it changes its fields, the result is false, which is always safe.
func allowsDirect(conn *grpc.ClientConn) bool {
	options := reflect.ValueOf(conn).Elem().FieldByName("dopts")
	if options.Kind() != reflect.Struct {
		return false
	}
	interceptor, defaults := options.FieldByName("streamInt"), options.FieldByName("callOptions")
	if interceptor.Kind() != reflect.Func || defaults.Kind() != reflect.Slice {
		return false
	}
	// gRPC replaces several interceptors with a function of its own.
	name := runtime.FuncForPC(interceptor.Pointer()).Name()
	onlyEtcds := strings.HasPrefix(name, reflect.TypeFor[clientv3.Client]().PkgPath()+".")
	return onlyEtcds && defaults.Len() == 0
}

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
