package etcdstore_test

import (
	"context"
	"slices"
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

// delayedWrites is a store whose moves of a vote to a new lease can be held back, as by a cluster that is changing its leader.
type delayedWrites struct {
	*etcdstore.Store
	direct  *clientv3.Client
	holding atomic.Bool
	first   atomic.Pointer[etcdserverpb.TxnRequest]
	target  atomic.Int64           // the last lease that was granted while holding
	before  atomic.Pointer[func()] // runs once, before the next transaction on a lock
	granted atomic.Pointer[func()] // runs once, after the next lease has been granted
}

func newDelayedWrites(t *testing.T, nodes []*testserver.EtcdNode) *delayedWrites {
	d := &delayedWrites{direct: client(t, nodes...)}
	d.Store = store(t, clientOf(t, clientv3.Config{
		Endpoints: endpoints(nodes), DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(d.intercept)},
	}))
	etcdstore.SetClock(d.Store, new(manualClock).now) // advancing the step would be another write
	return d
}

func (d *delayedWrites) intercept(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if grant, ok := reply.(*etcdserverpb.LeaseGrantResponse); ok && d.holding.Load() {
		err := invoke(ctx, method, req, reply, cc, opts...)
		d.target.Store(grant.ID)
		if f := d.granted.Swap(nil); f != nil {
			(*f)()
		}
		return err
	}
	txn, _ := req.(*etcdserverpb.TxnRequest)
	moves := func(op *etcdserverpb.RequestOp) bool {
		id := op.GetRequestPut().GetLease()
		return id != 0 && id == d.target.Load()
	}
	onLock := func(c *etcdserverpb.Compare) bool { return strings.HasPrefix(string(c.Key), "quorum/name/") }
	if !slices.ContainsFunc(txn.GetCompare(), onLock) || sweeps(txn) {
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	if f := d.before.Swap(nil); f != nil {
		(*f)()
	} else if d.holding.Load() && slices.ContainsFunc(txn.GetSuccess(), moves) {
		d.first.CompareAndSwap(nil, txn)
		return rpctypes.ErrGRPCTimeoutDueToLeaderFail
	}
	return invoke(ctx, method, req, reply, cc, opts...)
}

// deliver executes the first write that was held back, and reports whether it committed.
func (d *delayedWrites) deliver(t *testing.T) bool {
	t.Helper()
	reply, err := etcdserverpb.NewKVClient(d.direct.ActiveConnection()).Txn(t.Context(), d.first.Load())
	must(t, err)
	return reply.Succeeded
}

func TestAppliedRaiseIsNotReportedAsRejected(t *testing.T) {
	m := newFailingMember(t, testserver.Etcd(t), true)
	r := patient(quorum.ModeExclusive)
	must(t, m.Raise(t.Context(), r, quorum.Raise{Forgotten: true}))
	step, err := m.ReadStep(t.Context(), r)
	must(t, err)
	m.fail(func() { // changes the record between the two copies
		_ = m.other.Serve(t.Context(), r, []quorum.Fingerprint{r.Set}, []quorum.Fingerprint{r.Set, r.Set + 1})
	})
	wantOutcome(t, m.Raise(t.Context(), r, quorum.Raise{Quarantine: step.Quarantine, Fresh: true}), quorum.OutcomeUnknown)
}

func TestDelayedReleaseKeepsTheQueueEntryOfALaterAttempt(t *testing.T) {
	m := newFailingMember(t, testserver.Etcd(t), false)
	mustAcquire(t, m.other, patient(quorum.ModeExclusive))
	r := queued(patient(quorum.ModeExclusive))
	wantOutcome(t, second(m.Acquire(t.Context(), r)), quorum.OutcomeContended)
	m.fail(nil)
	mustRelease(t, m, r)
	r.Owner.Attempt++
	wantOutcome(t, second(m.Acquire(t.Context(), r)), quorum.OutcomeContended)

	m.deliver(t)
	if state, err := m.Inspect(t.Context(), r); err != nil || state.Waiting != 1 {
		t.Errorf("Inspect reports %d waiters and the error %v, want 1 waiter", state.Waiting, err)
	}
}
