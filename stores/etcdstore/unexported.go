package etcdstore

import (
	"reflect"
	"slices"

	"google.golang.org/grpc"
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

// callSettingsOf returns the settings of conn. ok is false if they are not like those of an etcd client.
func callSettingsOf(conn *grpc.ClientConn) (s callSettings, ok bool) {
	var found [5]bool
	s.unary, found[0] = field[grpc.UnaryClientInterceptor](conn, "dopts", "unaryInt")
	s.stream, found[1] = field[grpc.StreamClientInterceptor](conn, "dopts", "streamInt")
	s.chainedUnary, found[2] = field[[]grpc.UnaryClientInterceptor](conn, "dopts", "chainUnaryInts")
	s.chainedStream, found[3] = field[[]grpc.StreamClientInterceptor](conn, "dopts", "chainStreamInts")
	s.defaults, found[4] = field[[]grpc.CallOption](conn, "dopts", "callOptions")
	hasInterceptors := s.unary != nil && s.stream != nil
	return s, hasInterceptors && !slices.Contains(found[:], false)
}

// splitNamespace removes the outer namespaces that wrap has added to service, and returns their combined prefix.
func splitNamespace[P string | []byte, S any](service S, wrap func(S, string) S, innerField string) (inner S, prefix string) {
	if reflect.TypeOf(service) != reflect.TypeOf(wrap(inner, "")) {
		return service, ""
	}
	inner, hasInner := field[S](service, innerField)
	own, hasPrefix := field[P](service, "pfx")
	if !hasInner || !hasPrefix {
		return service, ""
	}
	inner, prefix = splitNamespace[P](inner, wrap, innerField)
	return inner, prefix + string(own)
}

// isWrapped reports whether a KV or Lease differs from plain in its type, or from plainRemote in its gRPC client.
func isWrapped[R any](service, plain any, plainRemote R) bool {
	if reflect.TypeOf(service) != reflect.TypeOf(plain) {
		return true
	}
	remote, _ := field[R](service, "remote")
	return !reflect.DeepEqual(remote, plainRemote)
}
