package simulation

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/recipes/singleflight"
)

// client is a process that runs workloads on one Locker.
type client struct {
	*process
	program      program
	locker       *quorum.Locker // set before started is closed; nil if the start failed
	flights      *singleflight.Group[string]
	preferred    bool
	oneCall      bool          // it is replaced after each call, like a cron job
	follows      *change       // the latest change that it was configured for; guarded by deployment.mu
	configuredAt time.Duration // when it was; guarded by deployment.mu
	stopped      bool          // its program is closed; guarded by deployment.mu

	ctx     context.Context // the parent of all calls
	cancel  context.CancelFunc
	workers sync.WaitGroup
	started chan struct{}
	busy    chan struct{} // held while the program is used; virtual time stops at a mutex
	restart chan struct{} // asks the supervisor to replace the client
	closing atomic.Bool
	hurried atomic.Bool // the context of its Close was canceled

	closeBegan       atomic.Int64 // the time of its first Close
	closedByFunction atomic.Bool  // a function under one of its locks has called Close
}

// supervise runs one client after another until ctx is done. Each ends by Close or by a crash.
func (s *simulation) supervise(ctx context.Context, r *random, c *client, from, to storeSet) {
	for {
		c.start(r.fork(), from, to)
		life := never
		if d := r.upTo(2 * s.length); (s.on[useClose] || s.on[useCrash]) && s.now()+d < s.length {
			life = d
		}
		lifetime, end := context.WithTimeout(ctx, life)
		select {
		case <-lifetime.Done():
		case <-c.restart:
		}
		end()
		c.stop(r, !s.healed() && s.on[useCrash] && (r.oneIn(2) || !s.on[useClose]))
		if ctx.Err() != nil {
			return
		}
		next := s.newClient(r)
		next.oneCall = c.oneCall
		from, to = s.deployment.join(next, c, r)
		c = next
	}
}

func (s *simulation) newClient(r *random) *client {
	c := &client{
		process: s.newProcess(r, "client"), preferred: s.on.sometimes(r, usePreferred, 2),
		started: make(chan struct{}), busy: make(chan struct{}, 1), restart: make(chan struct{}, 1),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	if c.program = (&codeProgram{process: c.process}); s.on.sometimes(r, useConfig, 2) && s.fitsConfig() {
		c.program = &configProgram{process: c.process}
	}
	return c
}

func (c *client) start(r *random, from, to storeSet) {
	defer close(c.started)
	s, begin := c.sim, c.sim.now()
	s.tracef("START %v as %T on %v and %v, TTL %v, preferred %v", c, c.program, from, to, c.ttl, c.preferred)
	var err error
	if c.locker, err = c.program.start(c.ctx, from, to); err != nil {
		s.judgeConfiguration(c, "start", begin, err)
		time.Sleep(time.Second)
		c.requestRestart()
		return
	}
	c.flights = c.newFlights()
	if r := r.fork(); s.on[workPartition] {
		c.workers.Go(func() {
			for s.idle(s.working, r, 50*time.Millisecond+r.upTo(time.Second)) && !c.closing.Load() {
				c.clock.awaitResume()
				c.work(r, workPartition)
			}
		})
	}
	names := s.on.among(workloadFeatures)
	workers := 1 + r.intN(3)
	if c.oneCall {
		workers = 1
	} else if s.crowded() {
		workers = 3
	}
	for i := 0; i < workers && len(names) > 0; i++ { // the flag -without may disable all workloads
		r, name, pause := r.fork(), pick(r, names...), pick(r, time.Second, 3*time.Second, s.length/2)
		c.workers.Go(func() {
			for s.idle(s.working, r, 50*time.Millisecond+r.upTo(pause)) && !c.closing.Load() {
				c.clock.awaitResume()
				if c.work(r, name); c.oneCall {
					c.requestRestart()
					return
				}
			}
		})
	}
}

// withNewClient calls use with a client that runs no workloads, and then closes it.
func (s *simulation) withNewClient(r *random, use func(*client)) {
	c := s.newClient(r)
	defer c.cancel()
	c.latency = max(c.latency, time.Millisecond) // without latency, concurrent attempts do not overlap
	c.locker = must(c.program.start(c.ctx, s.initial, s.initial))
	use(c)
	c.closeLocker(c.ctx)
	c.program.close(c.ctx)
}

func (c *client) requestRestart() {
	select {
	case c.restart <- struct{}{}:
	default:
	}
}

// reconfigure gives the running client two sets. It does nothing if the client is stopping.
func (c *client) reconfigure(from, to storeSet) error {
	<-c.started
	c.busy <- struct{}{}
	defer func() { <-c.busy }()
	if c.clock.awaitResume(); c.closing.Load() || c.locker == nil {
		return nil
	}
	c.sim.tracef("%v is given %v and %v", c, from, to)
	err := c.program.reconfigure(c.ctx, from, to)
	c.sim.tracef("%v was given %v and %v: %v", c, from, to, err)
	return err
}

// closeLocker closes the Locker while calls may be running. The caller must not hold c.busy.
func (c *client) closeLocker(ctx context.Context) {
	c.busy <- struct{}{}
	c.clock.awaitResume()
	c.closeBegan.CompareAndSwap(0, int64(c.sim.now()))
	c.closing.Store(true)
	<-c.busy // later reconfigurations do nothing
	begin := c.sim.now()
	c.sim.tracef("%v calls Close", c)
	err := c.locker.Close(ctx)
	c.sim.judgeClose(ctx, c, begin, err)
}

// stop ends the client. A crash is a Close of which the stores see nothing.
func (c *client) stop(r *random, crash bool) {
	s := c.sim
	if crash {
		s.tracef("CRASH %v", c)
		s.timeline.add(fault{span: span{s.now(), never}, process: c.process, stores: allStores, effect: crashed, network: netRefuse})
		s.abandonVotes(c.process)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if s.on.sometimes(r, useCancel, 3) {
		defer time.AfterFunc(r.upTo(time.Second), func() { c.hurried.Store(true); cancel() }).Stop()
	}
	if r.oneIn(4) {
		c.cancel()
	}
	c.closeLocker(ctx)
	c.program.close(context.Background())
	s.deployment.locked(func() { c.stopped = true })
	s.timeline.end(s.now(), func(f *fault) bool { return f.process == c.process && f.effect == unconfigured })
	s.background.Go(func() {
		defer c.cancel()
		if !finishes(c.workers.Wait, s.length+s.longestMaxTTL()+30*time.Second) {
			s.fail("stall/call after Close", "a call of %v has not returned", c)
		}
	})
}

// finishes reports whether wait returns within limit.
func finishes(wait func(), limit time.Duration) bool {
	ctx, cancel := context.WithCancel(context.Background())
	go func() { // exits when wait returns
		defer cancel()
		wait()
	}()
	return !sleep(ctx, limit)
}
