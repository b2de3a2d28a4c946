package main

import (
	"context"
	"sync/atomic"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/recipes/singleflight"
)

const semaphoreKey = "semaphore"

// process is one client of the stores.
type process struct {
	*run
	index   int
	locks   *quorum.Locker
	slots   *quorum.Slots
	flights *singleflight.Group[bool]

	life    context.Context // canceled by a crash and at the end of the run
	exit    context.CancelFunc
	crashed atomic.Bool
}

func (r *run) newProcess(index int) *process {
	p := &process{run: r, index: index}
	p.life, p.exit = context.WithCancel(r.ctx)
	var links []quorum.Store
	for i, server := range r.servers {
		down, hung := r.storeFaults(i)
		links = append(links, &link{Store: server, down: down, hung: hung, process: p})
	}
	store := must(quorum.Combine(quorum.Consensus(), links...))
	p.locks = must(quorum.New(store, quorum.WithClock(clock.Go()), quorum.TTL(r.ttl)))
	p.slots = must(p.locks.Slots(semaphoreKey, r.size))
	p.flights = &singleflight.Group[bool]{Locks: p.locks, Name: "cache", Load: p.loadEntry, Fill: p.fillEntry}
	return p
}

func (p *process) close() {
	_ = p.locks.Close(context.Background()) // a crashed process cannot release its locks
}

// occupy registers the process as a holder until it calls leave.
func (p *process) occupy(c claim) (leave func()) {
	p.lastHolder.Store(int64(p.index))
	if !p.holders.enter(c) {
		p.recorder.add(overlaps, 1)
	}
	return func() { p.holders.leave(c) }
}
