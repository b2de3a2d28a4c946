package etcdstore_test

import (
	"errors"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

func TestRotatedDSNAppliesToRunningStore(t *testing.T) {
	t.Parallel()
	node, c := guarded(t)
	declareNew(t, store(t, c))
	s, rotate := acceptance.OpenRotatable(t, etcdstore.Opener(), "etcd://worker:"+password+"@"+node.Addr)
	r, ctx := newRequest("k", owner()), t.Context()
	mustAcquire(t, s, r)
	rotate("etcd://successor:new@" + node.Addr)
	root := clientOf(t, clientv3.Config{Endpoints: []string{node.Addr}, Username: "root", Password: "root"})
	if err := errors.Join(
		second(root.UserAdd(ctx, "successor", "new")), second(root.UserGrantRole(ctx, "successor", "locks")), second(root.UserDelete(ctx, "worker")),
	); err != nil {
		t.Fatal(err)
	}
	acceptance.AwaitRenewal(t, s, r)
}
