package etcdstore

import (
	"context"
	"reflect"
	"runtime"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// This file finds out whether a connection's first interceptors are etcd's, which the relay omits, or
// replacements from the application, which it must run. gRPC keeps them where reflection cannot read them.

// replacedInterceptors reports which of etcd's interceptors the application has replaced. The options
// usually show a replacement. They cannot rule one out, because the application may have reused their slice.
func replacedInterceptors(conn *grpc.ClientConn, live callSettings, options []grpc.DialOption) (unary, stream bool) {
	unary, stream = replacedBy(options)
	if !unary {
		unary = !entersEtcdFirst(func(ctx context.Context) {
			_ = live.unary(ctx, etcdserverpb.KV_Range_FullMethodName, new(etcdserverpb.RangeRequest), new(etcdserverpb.RangeResponse), conn, dropCall)
		})
	}
	if !stream {
		stream = !entersEtcdFirst(func(ctx context.Context) {
			_, _ = live.stream(ctx, &etcdserverpb.Lease_ServiceDesc.Streams[0], conn, etcdserverpb.Lease_LeaseKeepAlive_FullMethodName, dropStream)
		})
	}
	return unary, stream
}

func dropCall(context.Context, string, any, any, *grpc.ClientConn, ...grpc.CallOption) error {
	return context.Canceled
}

func dropStream(context.Context, *grpc.StreamDesc, *grpc.ClientConn, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, context.Canceled
}

// replacedBy applies each option to a temporary connection, which never connects.
func replacedBy(options []grpc.DialOption) (unary, stream bool) {
	for _, option := range options {
		if option == nil {
			continue // the application has cleared the slice
		}
		idle, err := grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()), option)
		if err != nil {
			continue // the option concerns credentials
		}
		_ = idle.Close()
		s, _ := callSettingsOf(idle)
		unary = unary || (s.unary != nil && len(s.chainedUnary) == 0)
		stream = stream || (s.stream != nil && len(s.chainedStream) == 0)
	}
	return unary, stream
}

// entersEtcdFirst reports whether call reaches etcd's interceptor before any code of the application.
// That interceptor begins by reading its context, and a panic stops it there, before it has any effect. An
// interceptor of the application sees an ordinary canceled call instead; even if it panics, the result is false.
func entersEtcdFirst(call func(context.Context)) (stopped bool) {
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	defer func() { _, stopped = recover().(probeContext) }()
	call(probeContext{canceled})
	return false
}

// probeContext panics when etcd's interceptor reads it.
type probeContext struct{ context.Context }

func (p probeContext) Value(key any) any {
	if calledOnlyByEtcd() {
		panic(p)
	}
	return p.Context.Value(key)
}

// calledOnlyByEtcd reports whether this package reached the caller through the etcd client, and through
// no other code except gRPC's.
func calledOnlyByEtcd() bool {
	const skip = 3 // runtime.Callers, this function and its caller
	var stack [16]uintptr
	frames, inEtcd := runtime.CallersFrames(stack[:runtime.Callers(skip, stack[:])]), false
	for {
		switch frame, _ := frames.Next(); {
		case strings.HasPrefix(frame.Function, reflect.TypeFor[clientv3.Client]().PkgPath()+"."):
			inEtcd = true
		case !strings.HasPrefix(frame.Function, reflect.TypeFor[grpc.ClientConn]().PkgPath()):
			return inEtcd && strings.HasPrefix(frame.Function, reflect.TypeFor[Store]().PkgPath()+".")
		}
	}
}
