package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/recipes/partition"
)

// startServices lets the processes join together or one by one. In a workload with cancellations, each
// leaves and rejoins periodically, as in rolling restarts.
func (r *run) startServices(random *rand.Rand) {
	for i := range r.fleet {
		lifetime := between(random, r.warmUp(), 2*r.warmUp())
		r.running.Go(func() {
			for r.ctx.Err() == nil {
				r.fleet[i].Load().serve(lifetime)
				sleep(r.ctx, restartDelay)
			}
		})
		if r.isSteady() {
			time.Sleep(between(random, 0, time.Second))
		}
	}
}

func (p *process) serve(lifetime time.Duration) {
	ctx, cancel := context.WithCancel(p.life)
	defer cancel()
	if p.giveUp == byCancel {
		defer time.AfterFunc(lifetime, cancel).Stop()
	}
	own := func(term context.Context, name string, _ *quorum.Lease) error {
		p.own(term, name)
		if errors.Is(context.Cause(term), partition.ErrRevoked) {
			p.recorder.add(moved, 1)
		} else if ctx.Err() == nil {
			p.recorder.add(lost, 1)
		}
		return nil
	}
	var err error
	if p.primitive == elect {
		err = p.locks.Elect(ctx, "leader", func(term context.Context, l *quorum.Lease) error { return own(term, "leader", l) })
	} else {
		err = partition.Run(ctx, p.locks, "group", partitionNames(p.size), own)
	}
	if err != nil && ctx.Err() == nil {
		p.recorder.add(classify(err), 1)
	}
}

// own holds the leadership or a partition until the term ends.
func (p *process) own(term context.Context, name string) {
	if term.Err() != nil {
		return
	}
	began := time.Now()
	leave := p.occupy(exclusive(name))
	<-term.Done()
	leave()
	p.recorder.addTerm(name, period{began, time.Now()})
}

func partitionNames(n int) []string {
	var names []string
	for i := range n {
		names = append(names, fmt.Sprint(i))
	}
	return names
}
