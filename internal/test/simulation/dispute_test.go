package simulation

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/lockvalue"
	"github.com/quorumlock/quorum/stores/memstore"
)

// disputeTest gives one store two servers, for a fraction of the seeds or of the time.
const disputeTest, disputeShare = "TestDisputeSimulation", 8

// TestDisputeSimulation lets some clients reach a second server under a store's name, as a mistyped DSN
// or an unfinished replacement would. Links fail meanwhile, one at a time.
func TestDisputeSimulation(t *testing.T) {
	runSeeds(t, (*seedCount+disputeShare-1)/disputeShare, *duration/disputeShare)
}

func drawDisputeScenario(r *random, on features) *scenario {
	kept := features{}
	for _, f := range on.among(append([]feature{useAsync, useLatency, useDrift, useCosts, useObserver, faultLink}, networkFeatures...)) {
		kept[f] = true
	}
	maxTTL := pick(r, 12*time.Second, 20*time.Second)
	sc := &scenario{on: kept, clients: pick(r, 2, 3, 4), maxTTLs: []time.Duration{maxTTL / 4, maxTTL / 4, maxTTL}, length: 5 * maxTTL}
	sc.initial = storeSet{stores: sc.addStores(pick(r, 3, 3, 5)), maxTTL: maxTTL, layout: consensus}
	if sc.stores == 5 {
		sc.initial.layout = pick(r, consensus, nested)
	}
	return sc
}

// secondServer is a server that has the name of another.
type secondServer struct {
	*memstore.Store
	id       int
	reported atomic.Bool
}

// serverOf returns the server that a process reaches as a store.
func (s *simulation) serverOf(p *process, id int) server {
	if p.second && id == s.second.id {
		return s.second.Store
	}
	return s.stores[id]
}

// checkDispute is called for each write of a value, in every test. Only a store with two servers may be
// marked as superseded, which starts a quarantine, or as disputed, which clients report.
func (s *simulation) checkDispute(l *link, key, put string) {
	disputed := strings.Contains(put, `"disputed":true`)
	switch {
	case key != lockvalue.RosterKey || !disputed && !strings.Contains(put, `"superseded":true`):
	case s.second == nil || l.id != s.second.id:
		s.fail("false dispute", "%v writes %s to %s", l.process, put, l.Name())
	case disputed:
		s.second.reported.Store(true)
	}
}

// checkDisputeEvent also catches the disputes that change no store.
func (s *simulation) checkDisputeEvent(p *process, e quorum.Event) {
	disputed := e.Kind == quorum.EventAdvice && quorum.OutcomeOf(e.Err) == quorum.OutcomeQuarantined
	if disputed && (s.second == nil || e.Store != storeName(s.second.id)) {
		s.fail("false dispute", "%v reports: %v", p, e.Err)
	}
}

// disputedLocks records the holders of a run of TestDisputeSimulation.
type disputedLocks struct {
	*simulation
	state   sync.Mutex
	holders map[string]*quorum.Lease // the latest, by key
}

// runDispute replaces run in TestDisputeSimulation.
func (s *simulation) runDispute(r, checks *random) {
	s.origin, s.faultRandom = time.Now(), r.fork()
	id := pick(r, s.initial.stores.ids()...)
	s.second = &secondServer{Store: memstore.New(storeName(id), memstore.WithClock(s.newClock(r)), memstore.Forgetful()), id: id}
	s.second.Restart(false)
	s.provision(r)
	s.provisioned.Store(true)
	s.tracef("SCENARIO %v with %d clients, a second %s and %v", s.initial, s.clients, storeName(id), s.on.sorted())

	d := &disputedLocks{simulation: s, holders: map[string]*quorum.Lease{}}
	var clients sync.WaitGroup
	for n := range s.clients {
		r := r.fork()
		clients.Go(func() { d.runClient(r, n%2 == 1) })
	}
	clients.Wait()
	if !s.second.reported.Load() {
		s.fail("stall/dispute", "no client has reported the second server")
	}
	d.checkHeals(checks, r.oneIn(2))
	s.background.Wait()
	s.checkSilence()
}

// runClient competes for locks at each full second, in one process or in a new one each time.
func (d *disputedLocks) runClient(r *random, second bool) {
	ctx, shortLived := context.Background(), r.oneIn(3)
	time.Sleep(r.upTo(pick(r, 0, d.initial.maxTTL)))
	for !d.healed() {
		p := d.newProcess(r, "client")
		p.second = second
		l := p.newLocker(d.initial)
		if r.oneIn(4) { // this begins the quarantine of an empty server without examining it
			_, _ = l.List(ctx, 1)
			time.Sleep(r.upTo(2 * d.initial.maxTTL))
		}
		for calls := 0; calls == 0 || (!shortLived && !d.healed()); calls++ {
			time.Sleep(time.Second - d.now()%time.Second + r.upTo(50*time.Millisecond))
			d.maybeBreakLink(r, p)
			d.compete(ctx, r, p, l, fmt.Sprint("key-", int(d.now().Seconds())%4))
		}
		_ = l.Close(ctx) // it can fail during a fault, and TestSimulation judges Close
	}
}

func (d *disputedLocks) maybeBreakLink(r *random, p *process) {
	d.state.Lock()
	defer d.state.Unlock()
	if d.on.sometimes(r, faultLink, 8) && d.timeline.affected(nil, d.instant(), unreachable) == 0 {
		kind := pick(r, append(d.on.among(networkFeatures), netRefuse)...)
		d.breakNetwork(p, only(pick(r, d.initial.stores.ids()...)), kind, r.upTo(d.initial.maxTTL/2))
	}
}

// compete makes one attempt on key, and checks the lease against its predecessor.
func (d *disputedLocks) compete(ctx context.Context, r *random, p *process, l *quorum.Locker, key string) {
	lease, err := l.TryAcquire(ctx, key)
	if err != nil {
		return
	}
	d.state.Lock()
	switch last := d.holders[key]; {
	case last != nil && last.Err() == nil:
		d.fail("safety/overlap", "%v holds %s with token %d beside token %d", p, key, lease.Token(), last.Token())
	case last != nil && last.Token() >= lease.Token():
		d.fail("safety/token", "%v holds %s with token %d after %d", p, key, lease.Token(), last.Token())
	}
	d.holders[key] = lease
	d.state.Unlock()
	time.Sleep(r.upTo(pick(r, 150*time.Millisecond, 150*time.Millisecond, 5*time.Second)))
	_ = lease.Release(ctx) // it can fail during a fault
}

// checkHeals requires that either server votes again once it is the only one in use, while calls keep arriving.
func (d *disputedLocks) checkHeals(r *random, second bool) {
	ctx, p := context.Background(), d.newProcess(r, "survivor")
	p.second = second
	l := p.newLocker(d.initial)
	defer l.Close(ctx)
	for end := d.now() + 2*d.initial.maxTTL; d.now() < end; time.Sleep(time.Second) {
		d.compete(ctx, r, p, l, "key-0")
	}
	if status := must(l.Inspect(ctx, "key-0")); status.Stores[d.second.id].Err != nil || status.Stores[d.second.id].State.Quarantine {
		d.fail("stall/dispute", "the only server in use does not vote: %+v", status.Stores[d.second.id])
	}
}
