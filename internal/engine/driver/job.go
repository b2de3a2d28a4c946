package driver

import (
	"context"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/engine/alarm"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file runs a driver's work on a worker goroutine. Handing each call to another goroutine would be slow, so a worker
// continues with a call that its own job has caused. For example, it wakes a lease whose renewal is due, which produces
// three requests. Two go to other workers. It sends the third itself, and delivers the response.

// job is a unit of work: making a call, delivering a response or waking a machine.
type job struct {
	d       *Driver
	wake    bool
	reply   func() Reply // returns the response of an asynchronous call; if nil, the worker makes the call
	base    context.Context
	sent    Sent
	request core.Request
}

// Sent identifies the call that a response belongs to.
type Sent struct {
	At    clock.Instant
	Store int
	Seq   uint32
	Verb  core.Verb

	lingers bool    // the store may delay the call, so its duration is no latency sample
	config  *Config // Store is an index into its stores
}

// For identifies one of the calls that were sent together.
func (s Sent) For(c *core.Call) Sent {
	s.Store, s.Seq = c.Store, c.Seq
	s.Verb = c.Req.Verb
	s.lingers = c.Req.Linger > 0
	return s
}

// runUnpooled runs the job outside a pool.
func (j job) runUnpooled() {
	var limit alarm.Alarm
	defer limit.Close()
	if pool := j.d.config.Load().outerPool; pool != nil {
		pool.track(&limit)
		defer pool.untrack(&limit)
	}
	j.run(&limit)
}

// run runs the job and any follow-up jobs in sequence.
func (j job) run(limit *alarm.Alarm) {
	for more := true; more; {
		switch {
		case j.wake:
			j, more = j.d.step(j.d.wakeMachine)
		case j.reply != nil:
			j, more = j.d.onResponse(j.sent, j.reply())
		default:
			ctx := limit.Set(j.sent.config.sharePool(j.base), j.request.Limit)
			reply := j.sent.config.Transport.Send(ctx, j.sent.Store, j.request)
			limit.Stop()
			j, more = j.d.onResponse(j.sent, reply)
		}
	}
}

// Finish handles the response to a call started by [Transport].Begin, on the calling goroutine.
func (d *Driver) Finish(s Sent, r Reply) {
	if next, ok := d.onResponse(s, r); ok {
		d.dispatch(next)
	}
}

// FinishLater runs reply and Finish on a worker. Either may call user code, which must not delay
// the store's other responses.
func (d *Driver) FinishLater(s Sent, reply func() Reply) {
	d.dispatch(job{d: d, reply: reply, sent: s})
}

// onResponse delivers a call's result to the machine.
func (d *Driver) onResponse(s Sent, r Reply) (next job, ok bool) {
	return d.step(func(now clock.Instant) {
		if latency := s.config.Latency; latency != nil {
			latency.recordResult(now, s, r)
		}
		if s.config != d.config.Load() {
			return // see Reconfigure
		}
		d.recordResponse(now, s, r)
		if s.config.OnResponse != nil && s.Verb != core.Release {
			s.config.OnResponse(s.Store, r.Response)
		}
		d.machine.OnResponse(now, s.Store, s.Seq, r.Response)
	})
}
