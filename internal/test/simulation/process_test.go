package simulation

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum"
)

// process is a client or an operator. It has its own clock and its own links to the stores.
type process struct {
	sim       *simulation
	name      string
	random    *random
	clock     *processClock
	latency   time.Duration // the longest delay of a message without a fault
	lateLimit time.Duration // the longest delay of a late or duplicated request
	ttl       time.Duration // the default TTL, if MaxTTL allows it
	cutOff    atomic.Uint32 // a storeMask of the stores that it cannot reach, which the timeline does not record because they excuse nothing
	blind     atomic.Bool   // its queries for the stage fail, which excuses nothing either
	floor     int64         // the lowest token that its acquisitions request
	second    bool          // it reaches the second server of a store; see runDispute
	onStage   func()        // if set, called when one of its requests changes the stage of a store

	wrap func(id int, store fullStore) fullStore // if set, replaces each store behind its links
}

func (s *simulation) newProcess(r *random, role string) *process {
	p := &process{
		sim: s, name: fmt.Sprint(role, s.processCount.Add(1)), random: r.fork(),
		clock: &processClock{running: s.newClock(r)}, lateLimit: lateLimit, ttl: pick(r, s.maxTTLs...),
	}
	r.next() // without this draw, the seeds in known_test.go and bugs_test.go would produce other scenarios
	if latency := pick[time.Duration](r, 1, 5, 30) * time.Millisecond; s.on[useLatency] {
		p.latency = latency
	}
	return p
}

func (p *process) String() string {
	if p == nil {
		return "all processes"
	}
	return p.name
}

// newLocker returns a Locker for a set. The caller must close it.
func (p *process) newLocker(set storeSet) *quorum.Locker {
	options := []quorum.Option{quorum.WithClock(p.clock), quorum.MaxTTL(set.maxTTL), quorum.TTL(min(p.ttl, set.maxTTL)), quorum.Label(p.name)}
	if p.sim.on[useObserver] {
		options = append(options, quorum.Observe(p.observe))
	}
	return must(quorum.New(set.combine(p.connect), options...))
}

func (p *process) observe(e quorum.Event) {
	p.sim.checkDisputeEvent(p, e)
	if p.sim.tracing && e.Kind != quorum.EventRenewed {
		p.sim.tracef("  %v event %v: %s%s stage=%v left=%v %v", p, e.Kind, e.Key, e.Store, e.Stage, e.Left, e.Err)
	}
}
