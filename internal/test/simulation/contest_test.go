package simulation

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
)

// winLimit is how long concurrent single attempts on a free lock may fail before one of them wins.
const winLimit = 2 * callLimit

// contest lets new processes make concurrent single attempts on a free lock, and requires winners.
// Each process makes one attempt, and then keeps trying for length.
func (s *simulation) contest(r *random, key string, length time.Duration) {
	contenders, spread := 2+r.intN(3), pick(r, 0, time.Millisecond, 50*time.Millisecond)
	if length > 0 {
		contenders = 8
	}
	ttl := min(pick(r, s.maxTTLs...), s.initial.maxTTL)
	var calls []*call
	var processes sync.WaitGroup
	end := s.now() + length
	for range contenders {
		r := r.fork()
		processes.Go(func() {
			s.withNewClient(r, func(c *client) {
				for time.Sleep(r.upTo(spread)); ; time.Sleep(r.upTo(400 * time.Millisecond)) {
					k := c.newCall(r, workContest)
					if k.key = key; !s.on[useMixedTTLs] {
						k.options = append(k.options, quorum.TTL(ttl))
					}
					k.perform(k.contend)
					if s.history.locked(func() { calls = append(calls, k) }); s.now() >= end {
						return
					}
				}
			})
		})
	}
	processes.Wait()
	s.history.locked(func() {
		for _, k := range calls {
			near := span{k.from - winLimit, k.to + winLimit}
			if !slices.ContainsFunc(calls, func(o *call) bool { return o.acquired && o.overlaps(near) }) {
				s.expect("stall/no winner", k.span, nil,
					"%v tried the free lock %s on %v from %v to %v, and none of %d processes won", k.client, key, s.initial, k.from, k.to, contenders)
			}
		}
	})
}

// contend makes one attempt of a contest.
func (k *call) contend() {
	op := k.begin("TryAcquire")
	lease, err := k.client.locker.TryAcquire(k.ctx, k.key, k.options...)
	switch {
	case err == nil:
		h := k.track(k.client, lease)
		time.Sleep(30 * time.Millisecond)
		h.begin("Release").judgeRelease(h.Release(k.ctx))
	case errors.Is(err, quorum.ErrHeld): // the contest judges all attempts together
		k.client.sim.tracef("%v: TryAcquire since %v: %v", k.client, op.begin, err)
	default:
		op.judge(err)
	}
}
