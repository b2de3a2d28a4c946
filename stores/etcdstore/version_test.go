package etcdstore_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// editingStatus returns a store whose status responses pass through edit.
func editingStatus(t *testing.T, node *testserver.EtcdNode, edit func(*etcdserverpb.StatusResponse) error) *etcdstore.Store {
	t.Helper()
	intercept := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		err := next(ctx, method, req, reply, cc, options...)
		if status, ok := reply.(*etcdserverpb.StatusResponse); ok && err == nil {
			return edit(status)
		}
		return err
	}
	return store(t, clientOf(t, clientv3.Config{Endpoints: []string{node.Addr}, DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(intercept)}}))
}

func TestOutdatedServerIsRejectedUntilItIsUpgraded(t *testing.T) {
	t.Parallel()
	node, _, _ := fresh(t)
	var version atomic.Value
	s := editingStatus(t, node, func(status *etcdserverpb.StatusResponse) error {
		status.Version = version.Load().(string)
		return nil
	})
	for _, old := range []string{"3.4.37", "3.5.9", "3.5.12"} {
		version.Store(old)
		_, err := s.Acquire(t.Context(), newRequest("k", owner()))
		wantOutcome(t, err, quorum.OutcomeUndelivered)
		if !errors.Is(err, quorum.ErrUnsupported) || !strings.Contains(err.Error(), "3.5.13 or later") {
			t.Errorf("Acquire on etcd %s = %v, want ErrUnsupported that names the oldest supported version", old, err)
		}
	}
	version.Store("3.5.13")
	mustAcquire(t, s, newRequest("k", owner()))
}

func TestOnlyADeniedStatusSkipsTheVersionCheck(t *testing.T) {
	t.Parallel()
	node, _, _ := fresh(t)
	failing := func(err error) *etcdstore.Store {
		return editingStatus(t, node, func(*etcdserverpb.StatusResponse) error { return err })
	}
	_, err := failing(rpctypes.ErrGRPCRequestTooManyRequests).Acquire(t.Context(), newRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeUndelivered)
	mustAcquire(t, failing(rpctypes.ErrGRPCPermissionDenied), newRequest("k", owner()))
}
