package etcdstore

import (
	"reflect"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// This file reads settings for which the etcd client and gRPC have no accessors. If their fields change,
// the store leaves all logins to the etcd client, and the tests in relay_test.go fail.

// field reads an unexported field, which may be in nested structs. ok is false unless p points to a struct
// that has the field with type T.
func field[T any](p any, path ...string) (value T, ok bool) {
	v := reflect.Indirect(reflect.ValueOf(p))
	for _, name := range path {
		if v.Kind() != reflect.Struct {
			return value, false
		}
		v = v.FieldByName(name)
	}
	if !v.CanAddr() || v.Type() != reflect.TypeFor[T]() {
		return value, false
	}
	return *(*T)(v.Addr().UnsafePointer()), true
}

// callSettings are the options of a connection that gRPC applies before it starts a call.
type callSettings struct {
	unary         grpc.UnaryClientInterceptor // runs all unary interceptors, including etcd's
	stream        grpc.StreamClientInterceptor
	chainedUnary  []grpc.UnaryClientInterceptor
	chainedStream []grpc.StreamClientInterceptor
	defaults      []grpc.CallOption
}

func callSettingsOf(conn *grpc.ClientConn) (s callSettings, ok bool) {
	var found [5]bool
	s.unary, found[0] = field[grpc.UnaryClientInterceptor](conn, "dopts", "unaryInt")
	s.stream, found[1] = field[grpc.StreamClientInterceptor](conn, "dopts", "streamInt")
	s.chainedUnary, found[2] = field[[]grpc.UnaryClientInterceptor](conn, "dopts", "chainUnaryInts")
	s.chainedStream, found[3] = field[[]grpc.StreamClientInterceptor](conn, "dopts", "chainStreamInts")
	s.defaults, found[4] = field[[]grpc.CallOption](conn, "dopts", "callOptions")
	return s, !slices.Contains(found[:], false)
}

// replacedInterceptors reports which of etcd's interceptors the options replace. A connection does not
// show that, so each option is applied to a temporary one, which never connects.
func replacedInterceptors(options []grpc.DialOption) (unary, stream bool) {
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

// splitNamespace returns the arguments with which wrap created service. ok is false for any other wrapper.
func splitNamespace[P string | []byte, S any](service S, wrap func(S, string) S, innerField string) (inner S, prefix string, ok bool) {
	if reflect.TypeOf(service) != reflect.TypeOf(wrap(inner, "")) {
		return inner, "", false
	}
	inner, hasInner := field[S](service, innerField)
	text, hasPrefix := field[P](service, "pfx")
	return inner, string(text), hasInner && hasPrefix
}

// isWrapped reports whether a KV or Lease differs from plain in its type, or from plainRemote in its gRPC client.
func isWrapped[R any](service, plain any, plainRemote R) bool {
	if reflect.TypeOf(service) != reflect.TypeOf(plain) {
		return true
	}
	remote, _ := field[R](service, "remote")
	return !reflect.DeepEqual(remote, plainRemote)
}
