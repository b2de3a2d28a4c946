package api_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/soak"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// onceScenario simulates five machines with the same schedule and up to five seconds of clock skew,
// and three stores that restart empty one after another. Calls are slow, fail, lose their
// responses, arrive late or are duplicated. One job in ten fails, and one in fifty is interrupted
// by a crash.
type onceScenario struct {
	t      *testing.T
	seed   uint64
	ticks  int
	stores []*memstore.Store
	flaw   func(*memstore.Store) quorum.Store // injects a bug into the stores; may be nil

	mu      sync.Mutex
	running map[int]*onceRun
	done    [][]*onceRun // for each tick, the runs that succeeded
	faults  []string
}

// onceRun is one execution of a job.
type onceRun struct {
	tick, machine int
	unknown       bool // the success was not recorded: the machine crashed or got ErrNotRemembered
}

const (
	onceMachines = 5
	oncePeriod   = time.Minute
)

var errJob = errors.New("the job failed")

func simulateOnce(t *testing.T, seed uint64, ticks int, flaw func(*memstore.Store) quorum.Store) []string {
	t.Helper()
	w := &onceScenario{t: t, seed: seed, ticks: ticks, flaw: flaw, running: map[int]*onceRun{}, done: make([][]*onceRun, ticks)}
	synctest.Test(t, func(*testing.T) {
		for i := range 3 {
			w.stores = append(w.stores, memstore.New(string(rune('a'+i)), memstore.Forgetful(), memstore.WithClock(clock.Go())))
		}
		var all sync.WaitGroup
		for m := range onceMachines {
			all.Go(func() { w.machine(m) })
		}
		all.Go(w.restarts)
		all.Wait()
	})
	for tick, runs := range w.done {
		if len(runs) == 0 {
			w.faults = append(w.faults, fmt.Sprintf("tick %d was not done", tick))
		}
		for _, r := range runs[:max(len(runs)-1, 0)] {
			if !r.unknown {
				w.faults = append(w.faults, fmt.Sprintf("tick %d ran again after machine %d had done it", tick, r.machine))
			}
		}
	}
	return w.faults
}

// restarts empties the stores one at a time, each after the others have recovered.
func (w *onceScenario) restarts() {
	random := rand.New(rand.NewPCG(w.seed, 99))
	for end := time.Now().Add(time.Duration(w.ticks) * oncePeriod); ; {
		time.Sleep(4*time.Minute + time.Duration(random.Int64N(int64(3*time.Minute))))
		if time.Now().After(end) {
			return
		}
		w.stores[random.IntN(len(w.stores))].Restart(random.IntN(4) == 0)
	}
}

// machine runs the job for each tick until the tick is done.
func (w *onceScenario) machine(m int) {
	random := rand.New(rand.NewPCG(w.seed, uint64(m)))
	start := time.Now().Add(time.Duration(random.Int64N(int64(5 * time.Second)))) // by its own clock
	p := w.process(random)
	for tick := range w.ticks {
		time.Sleep(time.Until(start.Add(time.Duration(tick) * oncePeriod)))
		for done := false; !done; {
			var run *onceRun
			err := p.locks.Once(context.Background(), "invoices", fmt.Sprint(tick), func(ctx context.Context, _ *quorum.Lease) (err error) {
				run, err = w.job(ctx, m, tick, p, random)
				return err
			})
			if run != nil && err != nil && !p.dead {
				w.notRecorded(run, err)
			}
			if done = err == nil && !p.dead; p.dead {
				p.end()
				p = w.process(random)
			}
		}
	}
	p.end()
}

// notRecorded records that Once warned a machine that the tick may run again.
func (w *onceScenario) notRecorded(run *onceRun, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	run.unknown = true
	if !errors.Is(err, quorum.ErrNotRemembered) {
		w.faults = append(w.faults, fmt.Sprintf("tick %d succeeded, and Once returned %v", run.tick, err))
	}
}

// job notes a run and does its work.
func (w *onceScenario) job(ctx context.Context, m, tick int, p *onceProcess, random *rand.Rand) (*onceRun, error) {
	run := &onceRun{tick: tick, machine: m}
	w.mu.Lock()
	if other := w.running[tick]; other != nil {
		w.faults = append(w.faults, fmt.Sprintf("tick %d ran on the machines %d and %d at the same time", tick, other.machine, m))
	}
	w.running[tick] = run
	w.mu.Unlock()
	work := time.Duration(random.Int64N(int64(200 * time.Millisecond)))
	if random.IntN(8) == 0 {
		work = time.Duration(random.Int64N(int64(40 * time.Second)))
	}
	select {
	case <-time.After(work):
	case <-ctx.Done():
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.running, tick)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if random.IntN(10) == 0 {
		return nil, errJob
	}
	w.done[tick] = append(w.done[tick], run)
	if random.IntN(50) == 0 {
		run.unknown = true
		p.die()
	}
	return run, nil
}

// onceProcess is a process on a machine, with its connections to the stores.
type onceProcess struct {
	locks *quorum.Locker
	links []*storetest.Spoiled
	dead  bool
}

func (w *onceScenario) process(random *rand.Rand) *onceProcess {
	p := &onceProcess{}
	var members []quorum.Store
	for _, s := range w.stores {
		under := quorum.Store(s)
		if w.flaw != nil {
			under = w.flaw(s)
		}
		link := storetest.Spoil(under, trouble(random.Uint64())...)
		p.links, members = append(p.links, link), append(members, link)
	}
	var err error
	if p.locks, err = quorum.New(mustCombine(w.t, quorum.Consensus(), members...), quorum.WithClock(clock.Go()), quorum.Observe(func(quorum.Event) {})); err != nil {
		w.t.Fatal(err)
	}
	return p
}

// trouble returns rules by which one call in ten goes wrong.
func trouble(seed uint64) []storetest.Rule {
	random := rand.New(rand.NewPCG(seed, 1)) // used by one call at a time, as the log is locked
	oneIn := func(n int) func(storetest.Call) bool {
		return func(c storetest.Call) bool { return c.Verb != storetest.VerbWatch && random.IntN(n) == 0 } // a watch cannot start after it was canceled
	}
	return []storetest.Rule{
		storetest.On(oneIn(50), storetest.Latency(time.Duration(random.Int64N(int64(2*time.Second))))),
		storetest.On(oneIn(50), storetest.DropReply(nil)),
		storetest.On(oneIn(50), storetest.LateApply(time.Duration(random.Int64N(int64(20*time.Second))), nil)),
		storetest.On(oneIn(50), storetest.Fail(nil)),
		storetest.Always(storetest.Latency(time.Duration(random.Int64N(int64(20 * time.Millisecond))))),
	}
}

// die disconnects the process, which makes it indistinguishable from a crashed one.
func (p *onceProcess) die() {
	p.dead = true
	for _, link := range p.links {
		link.Set(storetest.Always(storetest.Fail(quorum.Undelivered(errors.New("the process is dead")))))
	}
}

func (p *onceProcess) end() {
	_ = p.locks.Close(context.Background())
	for _, link := range p.links {
		link.Close()
	}
}

func TestOnceInRandomScenarios(t *testing.T) {
	for seed := range soak.Pick(uint64(soak.Brief(50)), 10_000) {
		if faults := simulateOnce(t, seed, 15, nil); len(faults) > 0 {
			t.Fatalf("seed %d:\n%v", seed, faults)
		}
	}
}

// buggyValues is a store with an injected bug in its value storage.
type buggyValues struct {
	*memstore.Store
	blind, deaf bool
}

func (f *buggyValues) SwapValue(ctx context.Context, r quorum.Request, old, put string) (string, bool, error) {
	if f.blind && put != old {
		old, _, _ = f.Store.SwapValue(ctx, r, "", "")
	}
	if f.deaf {
		return put, true, nil
	}
	return f.Store.SwapValue(ctx, r, old, put)
}

// The simulation must detect bugs that are injected into the stores.
func TestOnceSimulationDetectsInjectedBugs(t *testing.T) {
	for name, flaw := range map[string]buggyValues{
		"a store overwrites without comparing":      {blind: true},
		"a store acknowledges a write and drops it": {deaf: true},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(2000) {
				faults := simulateOnce(t, seed, 15, func(s *memstore.Store) quorum.Store {
					broken := flaw
					broken.Store = s
					return &broken
				})
				if len(faults) > 0 {
					return
				}
			}
			t.Error("nothing found")
		})
	}
}
