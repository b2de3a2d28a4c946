package kubemw_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/klog/v2"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/mw/kubemw"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

//suite:unit skip (its dependencies take minutes to compile)

// term is a period in which a replica was the leader.
type term struct {
	who        string
	began, end time.Time // end is zero while it leads
}

// operator is a set of replicas that share one store, each through a separate fault-injecting
// wrapper that represents its network.
type operator struct {
	t      *testing.T
	shared quorum.Store
	mu     sync.Mutex
	terms  []term
	seen   map[string]string // the leader, as each replica knows it
}

// replica starts a replica with the default Kubernetes timings. It returns the replica's network,
// its Locker and a stop function.
func (o *operator) replica(who string) (*storetest.Spoiled, *quorum.Locker, func()) {
	network := storetest.Spoil(o.shared)
	locks, err := quorum.New(network, quorum.WithClock(clock.Go()))
	if err != nil {
		o.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(klog.NewContext(o.t.Context(), logr.Discard()))
	elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Lock:          kubemw.LeaderLock(locks, "operator", who),
		LeaseDuration: 15 * time.Second, RenewDeadline: 10 * time.Second, RetryPeriod: 2 * time.Second, ReleaseOnCancel: true,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(ctx context.Context) {
				o.mu.Lock()
				i := len(o.terms)
				o.terms = append(o.terms, term{who: who, began: time.Now()})
				o.mu.Unlock()
				<-ctx.Done()
				o.mu.Lock()
				o.terms[i].end = time.Now()
				o.mu.Unlock()
			},
			OnStoppedLeading: func() {},
			OnNewLeader: func(leader string) {
				o.mu.Lock()
				o.seen[who] = leader
				o.mu.Unlock()
			},
		},
	})
	if err != nil {
		o.t.Fatal(err)
	}
	done := make(chan struct{})
	go func() { // ends when the replica stops
		defer close(done)
		elector.Run(ctx)
	}()
	return network, locks, func() {
		cancel()
		<-done
		network.Set()
		if err := locks.Close(context.Background()); err != nil && !errors.Is(err, quorum.ErrLost) {
			o.t.Error(err)
		}
	}
}

func inBubble(t *testing.T, f func(o *operator)) {
	synctest.Test(t, func(t *testing.T) {
		shared := memstore.New("memory", memstore.WithClock(clock.Go()))
		f(&operator{t: t, shared: shared, seen: map[string]string{}})
	})
}

// pass advances virtual time and waits for all resulting work.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestOneReplicaLeads(t *testing.T) {
	inBubble(t, func(o *operator) {
		_, _, stopA := o.replica("a")
		pass(time.Second)
		_, _, stopB := o.replica("b")
		pass(10 * time.Minute)
		if len(o.terms) != 1 || o.terms[0].who != "a" || !o.terms[0].end.IsZero() || o.seen["a"] != "a" || o.seen["b"] != "a" {
			t.Errorf("after ten minutes: terms = %+v, observed leaders = %v", o.terms, o.seen)
		}
		stopA() // releases the lease
		pass(5 * time.Second)
		if len(o.terms) != 2 || o.terms[1].who != "b" || o.seen["b"] != "b" {
			t.Errorf("after the leader stopped: terms = %+v, observed leaders = %v", o.terms, o.seen)
		}
		stopB()
	})
}

func TestPartitionedLeaderStopsBeforeSuccessorStarts(t *testing.T) {
	inBubble(t, func(o *operator) {
		network, _, stopA := o.replica("a")
		pass(time.Second)
		_, _, stopB := o.replica("b")
		pass(time.Minute)
		network.Set(storetest.Always(storetest.Fail(errors.New("no route"))))
		pass(time.Minute)
		if len(o.terms) != 2 || o.terms[0].end.IsZero() || !o.terms[1].began.After(o.terms[0].end) {
			t.Errorf("terms = %+v, want b's to start after a's ended", o.terms)
		}
		stopA()
		stopB()
	})
}

// A leader that lost its lease steps down even if the lock is free again.
func TestTermEndsWithItsLease(t *testing.T) {
	inBubble(t, func(o *operator) {
		_, locks, stop := o.replica("a")
		pass(time.Minute)
		taken, err := locks.Force(o.t.Context(), "operator")
		if err == nil {
			err = taken.Release(o.t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		pass(time.Minute)
		if len(o.terms) != 1 || o.terms[0].end.IsZero() {
			t.Errorf("terms = %+v, want one that has ended", o.terms)
		}
		stop()
	})
}
