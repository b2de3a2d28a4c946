package etcdstore_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/etcdstore"
)

// failingMember imitates a member that fails while it has one write of a client.
type failingMember struct {
	*etcdstore.Store
	direct   *clientv3.Client
	other    *etcdstore.Store // another client, which no failure affects
	executes bool             // the member executes the write before it fails

	mu        sync.Mutex
	armed     bool
	meanwhile func()
	write     *etcdserverpb.TxnRequest
}

func newFailingMember(t *testing.T, node *testserver.EtcdNode, executes bool) *failingMember {
	m := &failingMember{direct: client(t, node), executes: executes}
	m.Store = store(t, clientOf(t, clientv3.Config{
		Endpoints:   []string{node.Addr, etcdstore.EndpointAlias(node.Addr)},
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(m.intercept)},
	}))
	m.other = store(t, m.direct)
	now := new(manualClock).now // advancing the step would be another write
	etcdstore.SetClock(m.Store, now)
	etcdstore.SetClock(m.other, now)
	if err := second(m.direct.Delete(t.Context(), "quorum/", clientv3.WithPrefix())); err != nil {
		t.Fatal(err)
	}
	declareNew(t, m.Store)
	return m
}

// fail makes the next write fail. meanwhile, unless it is nil, runs before the client notices.
func (m *failingMember) fail(meanwhile func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.armed, m.meanwhile = true, meanwhile
}

func (m *failingMember) intercept(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	txn, _ := req.(*etcdserverpb.TxnRequest)
	writes := func(op *etcdserverpb.RequestOp) bool { return op.GetRequestRange() == nil }
	m.mu.Lock()
	fails, meanwhile := m.armed && slices.ContainsFunc(txn.GetSuccess(), writes) && !sweeps(txn), m.meanwhile
	if fails {
		m.armed, m.write = false, txn
	}
	m.mu.Unlock()
	if !fails || m.executes {
		if err := invoke(ctx, method, req, reply, cc, opts...); !fails || err != nil {
			return err
		}
	}
	if meanwhile != nil {
		meanwhile()
	}
	return rpctypes.ErrGRPCStopped
}

// deliver executes the failed write, as a member does that resumes, and reports whether it committed.
func (m *failingMember) deliver(t *testing.T) bool {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.write == nil {
		t.Fatal("no write has failed")
	}
	reply, err := etcdserverpb.NewKVClient(m.direct.ActiveConnection()).Txn(t.Context(), m.write)
	if err != nil {
		t.Fatal(err)
	}
	return reply.Succeeded
}

// patient returns a request whose timeout is so long that only a failure causes another copy.
func patient(mode quorum.Mode) quorum.Request {
	r := newRequest("k", owner())
	r.Mode, r.Limit = mode, maxTTL
	return r
}

func queued(r quorum.Request) quorum.Request {
	r.Wait, r.Keep, r.Claim = quorum.WaitTake, 30*time.Second, 30*time.Second
	return r
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Each case makes a member fail during one write, and then restores the earlier state as far as
// possible. The write must succeed, and its first copy must not take effect afterward.
func TestWriteIsRepeatedAfterItsMemberFails(t *testing.T) {
	node := testserver.Etcd(t)
	acquire := func(mode quorum.Mode) func(*testing.T, *failingMember) {
		return func(t *testing.T, m *failingMember) {
			if mode == quorum.ModeShared { // further readers leave the counter unchanged
				mustAcquire(t, m.other, patient(mode))
			}
			r := patient(mode)
			m.fail(nil)
			mustAcquire(t, m, r)
			mustRelease(t, m, r)
		}
	}
	release := func(mode quorum.Mode) func(*testing.T, *failingMember) {
		return func(t *testing.T, m *failingMember) {
			r := patient(mode)
			mustAcquire(t, m, r)
			m.fail(nil)
			mustRelease(t, m, r)
			mustAcquire(t, m.other, patient(quorum.ModeExclusive))
		}
	}
	for name, test := range map[string]func(t *testing.T, m *failingMember){
		"exclusive acquisition": acquire(quorum.ModeExclusive),
		"shared acquisition":    acquire(quorum.ModeShared),
		"exclusive release":     release(quorum.ModeExclusive),
		"shared release":        release(quorum.ModeShared),
		"higher token": func(t *testing.T, m *failingMember) {
			r := patient(quorum.ModeShared)
			r.Floor = mustAcquire(t, m, r).Token + 5
			m.fail(nil)
			if g := mustExtend(t, m, r); g.Token != r.Floor {
				t.Errorf("token %d, want %d", g.Token, r.Floor)
			}
			mustRelease(t, m, r)
		},
		"joining the queue": func(t *testing.T, m *failingMember) {
			mustAcquire(t, m.other, patient(quorum.ModeExclusive))
			r := queued(patient(quorum.ModeExclusive))
			m.fail(nil)
			wantOutcome(t, second(m.Acquire(t.Context(), r)), quorum.OutcomeContended)
			mustRelease(t, m, r)
		},
		"release with a tombstone": func(t *testing.T, m *failingMember) {
			r := patient(quorum.ModeShared)
			mustAcquire(t, m, r)
			r.Entomb = true
			m.fail(nil)
			mustRelease(t, m, r)
		},
		"tombstone": func(t *testing.T, m *failingMember) {
			r := patient(quorum.ModeExclusive)
			r.Entomb = true
			m.fail(nil)
			wantOutcome(t, m.Release(t.Context(), r), quorum.OutcomeNotHeld)
		},
		"value": func(t *testing.T, m *failingMember) {
			m.fail(nil)
			for _, swap := range [][2]string{{"", "x"}, {"x", ""}} {
				if now, _, err := m.SwapValue(t.Context(), patient(quorum.ModeExclusive), swap[0], swap[1]); err != nil || now != swap[1] {
					t.Errorf("SwapValue = %q, %v; want %q", now, err, swap[1])
				}
			}
		},
		"complete values": func(t *testing.T, m *failingMember) {
			m.fail(nil)
			must(t, m.CompleteValues(t.Context(), patient(quorum.ModeExclusive), 1))
			must(t, m.CompleteValues(t.Context(), patient(quorum.ModeExclusive), 2))
		},
		"end of a quarantine": func(t *testing.T, m *failingMember) {
			r := patient(quorum.ModeExclusive)
			must(t, m.Raise(t.Context(), r, quorum.Raise{Forgotten: true}))
			step, err := m.ReadStep(t.Context(), r)
			must(t, err)
			m.fail(nil)
			must(t, m.Raise(t.Context(), r, quorum.Raise{Quarantine: step.Quarantine, Fresh: true}))
		},
		"membership": func(t *testing.T, m *failingMember) {
			r := patient(quorum.ModeExclusive)
			one, two := []quorum.Fingerprint{r.Set}, []quorum.Fingerprint{r.Set, r.Set + 1}
			m.fail(nil)
			must(t, m.Serve(t.Context(), r, one, two))
			must(t, m.Serve(t.Context(), r, two, one))
		},
	} {
		for suffix, executes := range map[string]bool{"/delayed": false, "/executed": true} {
			t.Run(name+suffix, func(t *testing.T) {
				m := newFailingMember(t, node, executes)
				test(t, m)
				if m.deliver(t) {
					t.Error("the first copy took effect after the request had completed")
				}
			})
		}
	}

	t.Run("a rejected owner must release", func(t *testing.T) {
		m := newFailingMember(t, node, false)
		r, holder := patient(quorum.ModeExclusive), patient(quorum.ModeExclusive)
		m.fail(func() { _, _ = m.other.Acquire(t.Context(), holder) })
		for range 2 {
			_, err := m.Acquire(t.Context(), r)
			if refused, ok := errors.AsType[*quorum.RefusedError](err); !ok || refused.Outcome != quorum.OutcomeContended || refused.Clean {
				t.Fatalf("Acquire: %#v, want contention that is not clean", err)
			}
			r.Owner.Attempt++
		}
	})

	t.Run("release while another reader expires", func(t *testing.T) {
		m := newFailingMember(t, node, true)
		r := patient(quorum.ModeShared)
		mustAcquire(t, m, r)
		mustAcquire(t, m.other, patient(quorum.ModeShared))
		m.fail(func() { _, _ = m.direct.Delete(t.Context(), "quorum/name/k/read/", clientv3.WithPrefix()) })
		mustRelease(t, m, r)
	})

	for name, lose := range map[string]func(ctx context.Context, m *failingMember){
		"deleted": func(ctx context.Context, m *failingMember) { _, _ = m.direct.Delete(ctx, "quorum/name/k/vote") },
		"forced": func(ctx context.Context, m *failingMember) {
			r := patient(quorum.ModeExclusive)
			r.Kind = quorum.KindForce
			_, _ = m.other.Acquire(ctx, r)
		},
	} {
		t.Run("release of a vote that was "+name, func(t *testing.T) {
			m := newFailingMember(t, node, false)
			r := patient(quorum.ModeExclusive)
			mustAcquire(t, m, r)
			m.fail(func() { lose(t.Context(), m) })
			wantOutcome(t, m.Release(t.Context(), r), quorum.OutcomeNotHeld)
		})
	}
}
