package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/stores/memstore"
)

const (
	settleTime = 10 * time.Second // for releases and their retries after the last call
	idleTime   = time.Minute      // in which Lockers without calls should send nothing
	exitTime   = 5 * time.Minute  // after which a remaining goroutine has leaked, and synctest panics
)

// run is the state of one trial.
type run struct {
	workload
	ctx    context.Context // canceled at end
	end    time.Time
	faulty period

	servers []*memstore.Store
	fleet   []atomic.Pointer[process]
	running sync.WaitGroup

	requests     atomic.Int64
	pending      atomic.Int64 // calls that have not returned
	lastHolder   atomic.Int64 // an index into fleet
	loseResponse atomic.Bool
	completed    sync.Map // the jobs of Once and singleflight

	holders  holders
	recorder *recorder
}

// simulate must be called in a synctest bubble. The arrivals and the time of the fault depend only on
// the seed and the trial, so both versions of the library get the same ones.
func simulate(w workload, trial int) outcomes {
	random := rand.New(rand.NewPCG(uint64(w.seed), uint64(trial)))
	ctx, stop := context.WithCancel(context.Background())
	time.AfterFunc(w.length(), stop)
	r := newRun(ctx, w, random)

	r.running.Go(r.injectFault)
	if w.isService() {
		r.startServices(random)
	} else {
		r.generateCalls(random)
	}
	<-ctx.Done()
	busyRequests := r.requests.Load()
	r.running.Wait()

	time.Sleep(settleTime)
	r.requests.Store(0)
	time.Sleep(idleTime)
	result := r.recorder.summary(busyRequests, r.requests.Load())

	for i := range r.fleet {
		r.fleet[i].Load().close()
	}
	time.Sleep(exitTime)
	return result
}

func newRun(ctx context.Context, w workload, random *rand.Rand) *run {
	faultStart := time.Now().Add(between(random, w.warmUp()*2/3, w.warmUp()))
	r := &run{
		workload: w,
		ctx:      ctx,
		end:      time.Now().Add(w.length()),
		faulty:   period{faultStart, faultStart.Add(w.faultLength)},
		fleet:    make([]atomic.Pointer[process], w.processes),
	}
	r.recorder = newRecorder(w, r.faulty.until, r.end)
	for i := range w.stores {
		r.servers = append(r.servers, memstore.New(fmt.Sprint("store", i), memstore.WithClock(clock.Go())))
	}
	for i := range r.fleet {
		r.fleet[i].Store(r.newProcess(i))
	}
	return r
}

func between(random *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(random.Int64N(int64(high-low)))
}

// sleep reports whether ctx is still active afterwards.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
