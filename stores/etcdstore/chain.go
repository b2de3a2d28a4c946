package etcdstore

import (
	"context"
	"reflect"
	"sync"
	"unsafe"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// This file finds out whether a connection's first interceptors are etcd's, which the relay omits, or
// replacements from the application, which it must run. The client's options cannot show that, because the
// application may have reused their slice, and a test call would be visible to the application.
//
// gRPC keeps a chain only in a closure. If the check of that closure's layout fails, each chain counts as
// a replacement. All interceptors then still run, at the cost of more logins, and relay_test.go fails.

// replacedInterceptors reports which of etcd's interceptors the application has replaced.
func replacedInterceptors(live callSettings) (unary, stream bool) {
	plain, chained := referenceSettings()
	return !beginsWith(live.unary, plain.unary, chained.unary), !beginsWith(live.stream, plain.stream, chained.stream)
}

// referenceChainLength counts etcd's interceptor and the one that referenceSettings adds.
const referenceChainLength = 2

// referenceSettings returns the settings of a client with only etcd's interceptors, and of one with chains.
var referenceSettings = sync.OnceValues(func() (plain, chained callSettings) {
	settingsWith := func(options ...grpc.DialOption) (s callSettings) {
		if c := referenceClient(options...); c != nil {
			s, _ = callSettingsOf(c.ActiveConnection())
		}
		return s
	}
	return settingsWith(), settingsWith(dropAllCalls()...)
})

// referenceClient returns a closed client that is unrelated to the application's, or nil.
func referenceClient(options ...grpc.DialOption) *clientv3.Client {
	return closedClient(clientv3.Config{Endpoints: []string{"unused.invalid"}, DialOptions: options, Logger: zap.NewNop()})
}

// dropAllCalls chains one interceptor of each kind, which reports success and sends nothing.
func dropAllCalls() []grpc.DialOption {
	unary := func(context.Context, string, any, any, *grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption) error {
		return nil
	}
	stream := func(context.Context, *grpc.StreamDesc, *grpc.ClientConn, string, grpc.Streamer, ...grpc.CallOption) (grpc.ClientStream, error) {
		return nil, nil
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
}

type interceptor interface {
	grpc.UnaryClientInterceptor | grpc.StreamClientInterceptor
}

// beginsWith reports whether live is head, or a chain that begins with it. reference is known to be such a chain.
func beginsWith[F interceptor](live, head, reference F) bool {
	if !sameCode(live, reference) {
		return sameCode(live, head)
	}
	known := chainOf(reference)
	hasExpectedLayout := len(*known) == referenceChainLength && cap(*known) == referenceChainLength
	return hasExpectedLayout && sameCode((*known)[0], head) && sameCode((*chainOf(live))[0], head)
}

// sameCode reports whether a and b come from the same function literal or declaration.
func sameCode[F interceptor](a, b F) bool {
	return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer()
}

// chainOf returns the address of the slice that gRPC's closure has captured. A function value points to the
// address of its code, which the captured variables follow. The caller must verify this layout on a chain of
// known length before it reads an element.
func chainOf[F interceptor](chain F) *[]F {
	type closure struct {
		_        uintptr
		captured []F
	}
	return &(*(**closure)(unsafe.Pointer(&chain))).captured
}
