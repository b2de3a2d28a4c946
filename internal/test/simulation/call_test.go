package simulation

import (
	"context"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
)

// Keys. Workloads that need more than a plain lock have one of their own.
const (
	plainPrefix  = "key"
	semaphoreKey = "semaphore"
	leaderKey    = "leader"
	jobKey       = "job"
	valueKey     = "value"
	groupKey     = "group"
	cacheKey     = "cache"
	probeKey     = "probe"
	contestKey   = "contest"
	witnessKey   = "witness"
)

const (
	minHold           = 2 * time.Second
	maxHold           = 4 * time.Second
	margin            = 600 * time.Millisecond // it fits the shortest TTL
	heartbeatInterval = 3 * time.Second
	stopLimit         = 2 * time.Second // the longest time that a function takes to return after cancellation, unless it calls Close
)

// call is one use of the API by a workload, from the acquisition until the release.
type call struct {
	client   *client
	random   *random
	workload feature
	key      string
	ctx      context.Context
	cancel   context.CancelFunc

	options []quorum.Option
	ttl     time.Duration // zero selects the Locker's default
	hold    time.Duration // how long the lock is to be held
	wait    time.Duration // the argument of Wait, if timeout is set
	slots   int
	failing bool // its job returns an error
	// These report which options are set.
	timeout, failOnOutage, noRenew, heartbeat, minHold, maxHold, margin bool

	// history.mu guards the remaining fields.
	span
	waitingSince time.Duration // never, unless the call waits for a lock
	endedAt      time.Duration // when the monitor first found ctx done, or never
	acquired     bool
	leader       string // the latest report of WatchLeader
}

// work performs one call of a workload.
func (c *client) work(r *random, workload feature) {
	k := c.newCall(r, workload)
	if c.sim.on.sometimes(r, useCancel, 3) {
		if d := r.upTo(pick(r, 4*c.latency, time.Second, 8*time.Second)); d/time.Microsecond%2 == 0 {
			defer time.AfterFunc(d, k.cancel).Stop()
		} else {
			defer k.cancel()
			k.ctx, k.cancel = context.WithTimeout(k.ctx, d)
		}
	}
	k.perform(k.prepare())
}

func (c *client) newCall(r *random, workload feature) *call {
	s := c.sim
	k := &call{client: c, random: r, workload: workload, span: span{s.now(), never}, waitingSince: never, endedAt: never, slots: s.slots}
	k.ctx, k.cancel = context.WithCancel(c.ctx)
	return k
}

// perform records the call in the history while run makes it.
func (k *call) perform(run func()) {
	defer k.cancel()
	c, s := k.client, k.client.sim
	s.history.locked(func() { s.history.calls = append(s.history.calls, k) })
	s.tracef("%v calls %s on %s with %v", c, k.workload, k.key, k.options)
	run()
	c.clock.awaitResume()
	s.history.locked(func() { k.to, k.waitingSince = s.now(), never })
}

// drawOptions selects the options that suit any acquisition.
func (k *call) drawOptions() {
	s, r := k.client.sim, k.random
	if k.hold = r.upTo(pick(r, 0, time.Second, 4*time.Second, 2*s.length)); s.crowded() {
		k.hold = 200 * time.Millisecond
	}
	if s.on.sometimes(r, useOptions, 2) {
		k.ttl = pick(r, shortestTTL, s.timeline.lowestMaxTTL(s.instant()))
		k.options = append(k.options, quorum.TTL(k.ttl))
		if k.timeout = r.oneIn(3); k.timeout {
			k.wait = pick(r, 0, 3*time.Second)
			k.options = append(k.options, quorum.Wait(k.wait))
		} else {
			options := []quorum.Option{quorum.FailOnOutage(), quorum.RenewEvery(shortestTTL / 3), quorum.AskOrder(drawOrder(r)), quorum.WaitForever()}
			i := r.intN(len(options))
			k.options, k.failOnOutage = append(k.options, options[i]), i == 0
		}
	}
	k.minHold = k.maybeAdd(useMinHold, quorum.MinHold(minHold))
	k.maxHold = k.maybeAdd(useMaxHold, quorum.MaxHold(maxHold))
	// A separate stream leaves the rest of the scenario as it is.
	if k.margin = s.on.sometimes(newRandom(^r.state.Load()), useMargin, 2); k.margin {
		k.options = append(k.options, quorum.Margin(margin))
	}
}

// functionWorkloads run a function under a lock.
var functionWorkloads = []feature{workDo, workElect, workOnce, workPartition, workFlight}

// marginOf returns the approximate margin of a new lease of the call.
func (k *call) marginOf(lease *quorum.Lease) time.Duration {
	switch {
	case k.margin:
		return margin
	case k.noRenew:
		return 0
	case slices.Contains(functionWorkloads, k.workload):
		return lease.Remaining() * 26 / 100 // a fifth of the TTL, which includes the drift allowance
	}
	return 0
}

// drawHolderOptions selects the options that need the cooperation of the holder.
func (k *call) drawHolderOptions() {
	k.heartbeat = k.maybeAdd(useHeartbeat, quorum.Heartbeat(heartbeatInterval))
	k.noRenew = k.workload != workOnce && k.maybeAdd(useNoRenew, quorum.NoRenew())
}

func (k *call) maybeAdd(f feature, option quorum.Option) bool {
	add := k.client.sim.on.sometimes(k.random, f, 3)
	if add {
		k.options = append(k.options, option)
	}
	return add
}

func drawOrder(r *random) quorum.Order {
	return pick(r, quorum.QuorumAtOnce, quorum.InOrder, quorum.FirstThenRest, quorum.AllAtOnce)
}

// beginWaiting records that the call is about to wait for its lock.
func (k *call) beginWaiting() {
	s := k.client.sim
	s.history.locked(func() { k.waitingSince = s.now() })
}

// operation is one method call whose error is judged.
type operation struct {
	name   string
	call   *call
	client *client // differs from that of the call after a handover
	ctx    context.Context
	begin  time.Duration
	ttl    time.Duration // the TTL that it requested, if any

	outlasted bool // its function has returned too late for Close to wait for what follows
}

func (k *call) begin(name string) *operation {
	return &operation{name: name, call: k, client: k.client, ctx: k.ctx, begin: k.client.sim.now(), ttl: k.ttl}
}
