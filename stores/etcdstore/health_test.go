package etcdstore_test

import (
	"errors"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestClusterOverItsQuotaIsUnavailable(t *testing.T) {
	t.Parallel()
	c := client(t, testserver.Etcd(t))
	alarm := func(action etcdserverpb.AlarmRequest_AlarmAction) func() {
		return func() {
			members, err := c.MemberList(t.Context())
			if err == nil {
				_, err = etcdserverpb.NewMaintenanceClient(c.ActiveConnection()).Alarm(t.Context(),
					&etcdserverpb.AlarmRequest{Action: action, MemberID: members.Members[0].ID, Alarm: etcdserverpb.AlarmType_NOSPACE})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	acceptance.Unwritable{
		Store: store(t, c), Remedy: "alarm disarm",
		Reject: alarm(etcdserverpb.AlarmRequest_ACTIVATE), Accept: alarm(etcdserverpb.AlarmRequest_DEACTIVATE),
	}.Run(t)
}

func TestReadOnlyAccountCanMonitor(t *testing.T) {
	t.Parallel()
	node := testserver.Etcd(t, testserver.EtcdFlags("--bcrypt-cost=4"))
	c, ctx := client(t, node), t.Context()
	if err := errors.Join(
		second(c.RoleAdd(ctx, "monitor")),
		second(c.RoleGrantPermission(ctx, "monitor", "quorum/", clientv3.GetPrefixRangeEnd("quorum/"), clientv3.PermissionType(clientv3.PermRead))),
		second(c.UserAdd(ctx, "monitor", password)),
		second(c.UserGrantRole(ctx, "monitor", "monitor")),
	); err != nil {
		t.Fatal(err)
	}
	guard(t, c, "worker", password)
	as := func(user string) *clientv3.Client {
		return clientOf(t, clientv3.Config{Endpoints: []string{node.Addr}, Username: user, Password: password})
	}
	acceptance.ReadOnlyAccount(t, store(t, as("worker")), store(t, as("monitor")))
}
