package etcdstore_test

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// An extension to a longer TTL moves the vote to a new lease. If its outcome is unknown, later renewals
// keep only the old lease alive, so the vote would end early if it moved after them.
func TestDelayedExtensionDoesNotShortenVote(t *testing.T) {
	nodes := []*testserver.EtcdNode{testserver.Etcd(t)}
	declareNew(t, newDelayedWrites(t, nodes).Store)
	// In each case d has acquired the vote, and move sends an extension whose last write d holds back.
	for name, run := range map[string]func(t *testing.T, d, other *delayedWrites, r quorum.Request, move func()){
		"renewal": func(t *testing.T, d, _ *delayedWrites, r quorum.Request, move func()) {
			move()
			mustExtend(t, d, r)
		},
		"overlapping renewal": func(t *testing.T, d, _ *delayedWrites, r quorum.Request, move func()) {
			d.before.Store(&move)
			mustExtend(t, d, r)
			mustExtend(t, d, r)
		},
		"renewal right after the new lease is granted": func(t *testing.T, d, other *delayedWrites, r quorum.Request, move func()) {
			d.granted.Store(new(func() { mustExtend(t, other, r) }))
			move()
		},
		"renewals by another process": func(t *testing.T, _, other *delayedWrites, r quorum.Request, move func()) {
			mustExtend(t, other, r) // Marshal does not wait for calls in flight
			move()
			mustExtend(t, other, r)
		},
		"repair": func(t *testing.T, d, other *delayedWrites, r quorum.Request, move func()) {
			move()
			for _, leaf := range []string{"/vote", "/read/"} {
				must(t, second(d.direct.Delete(t.Context(), "quorum/name/"+r.Key+leaf, clientv3.WithPrefix())))
			}
			r.Kind = quorum.KindRepair
			mustAcquire(t, other, r)
		},
	} {
		for _, mode := range []quorum.Mode{quorum.ModeExclusive, quorum.ModeShared} {
			t.Run(name+"/"+mode.String(), func(t *testing.T) {
				d, r := newDelayedWrites(t, nodes), patient(mode)
				r.Key, r.TTL = name+mode.String(), maxTTL-time.Second
				r.Floor = mustAcquire(t, d, r).Token
				run(t, d, newDelayedWrites(t, nodes), r, func() {
					longer := r
					longer.TTL = maxTTL
					d.holding.Store(true)
					defer d.holding.Store(false)
					wantOutcome(t, second(d.Extend(t.Context(), longer)), quorum.OutcomeUnknown)
				})
				if d.deliver(t) {
					t.Error("the vote has moved to a lease that its last renewal did not extend")
				}
			})
		}
	}
}

func TestPromotionAndDemotionCanLengthenVote(t *testing.T) {
	_, _, s := fresh(t)
	r := patient(quorum.ModeShared)
	r.TTL = maxTTL - 2*time.Second
	mustAcquire(t, s, r)
	for _, mode := range []quorum.Mode{quorum.ModeExclusive, quorum.ModeShared} {
		r.Kind, r.Mode, r.TTL = quorum.KindConvert, mode, r.TTL+time.Second
		r.Owner.Attempt++
		if g := mustAcquire(t, s, r); g.TTL != r.TTL {
			t.Errorf("the conversion to %v has a TTL of %v, want %v", mode, g.TTL, r.TTL)
		}
	}
}

func TestRenewalsOfReadersWriteNothingAfterAMove(t *testing.T) {
	d := newDelayedWrites(t, []*testserver.EtcdNode{testserver.Etcd(t)})
	declareNew(t, d.Store)
	readers := []quorum.Request{patient(quorum.ModeShared), patient(quorum.ModeShared)}
	for _, r := range readers {
		r.TTL -= time.Second
		mustAcquire(t, d, r)
	}
	wantOutcome(t, second(d.Acquire(t.Context(), queued(patient(quorum.ModeExclusive)))), quorum.OutcomeContended)
	renewAll := func() (lastWrite int64) {
		for _, r := range readers {
			mustExtend(t, d, r)
		}
		reply, err := d.direct.Get(t.Context(), "quorum/name/k/", append(clientv3.WithLastRev(), clientv3.WithPrefix())...)
		must(t, err)
		return reply.Kvs[0].ModRevision
	}
	if moved, renewed := renewAll(), renewAll(); renewed != moved {
		t.Errorf("the renewals advanced the revision from %d to %d", moved, renewed)
	}
}

func TestMoveOfAVoteWithoutACounterLeavesTheLockUsable(t *testing.T) {
	_, c, s := fresh(t)
	r := patient(quorum.ModeExclusive)
	r.TTL = maxTTL - time.Second
	mustAcquire(t, s, r)
	must(t, second(c.Delete(t.Context(), "quorum/name/k/count")))
	r.TTL = maxTTL
	mustAcquire(t, s, r)
}
