package sim

import (
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// workload is the default program of a client.
func (c *Client) workload() {
	wk := &c.sim.cfg.Work
	c.After(time.Millisecond+c.sim.upTo(OfWork, wk.Think), func() {
		switch {
		case c.stopping:
		case c.sim.chance(OfWork, wk.Close):
			c.Close(func() {
				if !c.stopping {
					c.Open()
					c.workload()
				}
			})
		default:
			c.lockOne()
		}
	})
}

// job is one acquisition of the workload, from request to release.
type job struct {
	c      *Client
	leaks  bool
	done   bool
	writes int
	ends   clock.Instant // when the job plans to release the lock
}

func (c *Client) lockOne() {
	sim := c.sim
	wk := &sim.cfg.Work
	j := &job{c: c}
	r := Request{Key: int(c.Choose(uint64(sim.cfg.Keys))), Order: sim.cfg.Order, Wait: wk.Wait/8 + sim.upTo(OfWork, wk.Wait)}
	if sim.chance(OfWork, wk.Shared) {
		r.Mode = core.Shared
	}
	r.Force = r.Mode == core.Exclusive && sim.chance(OfWork, wk.Force)
	if sim.chance(OfWork, wk.Try) {
		r.Wait = 0
	}
	if wk.MixedTTLs {
		r.TTL = sim.cfg.TTL / 4 << c.Choose(3)
	}
	if sim.chance(OfWork, wk.AnyWay) {
		r.Order = core.Order(c.Choose(4))
	}
	if sim.chance(OfWork, wk.Leak) {
		j.leaks, r.NoRenew = true, true
	}
	l := c.Acquire(r, j.onNotice)
	if l != nil && sim.chance(OfWork, wk.Cancel) {
		c.After(sim.upTo(OfWork, wk.Wait/4), func() { l.Cancel() })
	}
}

// change changes the mode of some leases while they are held, and sometimes twice.
func (j *job) change(l *Lease, hold time.Duration) {
	sim := j.c.sim
	wk := &sim.cfg.Work
	switch {
	case l.mode == core.Shared && sim.chance(OfWork, wk.Promote):
		j.c.After(hold/3, func() { l.Promote(2) })
		if sim.chance(OfWork, wk.Demote) {
			j.c.After(hold/2, func() { l.Demote(3) })
		}
	case l.mode == core.Exclusive && sim.chance(OfWork, wk.Demote):
		j.c.After(hold/2, func() { l.Demote(3) })
	}
}

// next starts the workload's next acquisition. Later calls have no effect.
func (j *job) next() {
	if !j.done {
		j.done = true
		if !j.c.stopping {
			j.c.workload()
		}
	}
}

func (j *job) onNotice(l *Lease, n core.Notice) {
	sim := j.c.sim
	wk := &sim.cfg.Work
	switch n.Kind {
	case core.NoticeAcquired:
		if j.c.stopping {
			l.Release()
			return
		}
		hold := sim.upTo(OfWork, wk.Hold)
		if sim.chance(OfWork, wk.ReleaseImmediately) {
			hold = 0
		}
		if sim.chance(OfWork, wk.Extend) {
			j.c.After(hold/2, func() { l.Extend(1, l.ttl+(sim.cfg.MaxTTL-l.ttl)/2) })
		}
		j.ends = j.c.Now().Add(hold)
		j.change(l, hold)
		if l.mode == core.Exclusive {
			j.write(l)
		}
		if j.leaks {
			j.next()
			return
		}
		j.c.After(hold, l.Release)
	case core.NoticeChanged:
		if n.OK && l.mode == core.Exclusive && !j.c.stopping {
			j.write(l)
		}
	case core.NoticeLost:
		// Most programs release a lost lock once they have stopped.
		if j.c.Choose(4) > 0 {
			l.Release()
		}
		j.next()
	case core.NoticeFailed, core.NoticeReleased:
		j.next()
	}
}

// write writes repeatedly while the lock is held, and longer if the program is careless.
func (j *job) write(l *Lease) {
	sim := j.c.sim
	if sim.cfg.Work.CheckEarly {
		l.Write(false)
		j.prepareWrite(l)
		return
	}
	j.writes++
	careless := sim.chance(OfWork, sim.cfg.Work.IgnoreLoss)
	finished := j.writes > 20 || (j.done && !careless)
	if l.mode == core.Shared || finished {
		return
	}
	wrote := l.Write(careless)
	if wrote {
		j.c.After(sim.cfg.Work.Write/2+sim.upTo(OfWork, sim.cfg.Work.Write), func() { j.write(l) })
	}
}

// prepareWrite checks the lease, works for a while and then writes without checking again. It
// repeats this while a write can be ready before the planned release.
func (j *job) prepareWrite(l *Lease) {
	sim := j.c.sim
	work := max(sim.cfg.Work.Write/2+sim.upTo(OfWork, sim.cfg.Work.Write), time.Millisecond)
	mayWrite := !j.done && l.mode == core.Exclusive && l.Remaining() > 0
	if !mayWrite || j.c.Now().Add(work) >= j.ends {
		return
	}
	j.c.After(work, func() {
		if !j.c.stopping {
			l.Write(true)
			j.prepareWrite(l)
		}
	})
}

// Write writes to a fenced and an unfenced resource, and reports whether it did so. Unless
// careless is set, the client first checks that it still holds the lock. The lease can always
// expire between that check and the arrival of the write.
func (l *Lease) Write(careless bool) bool {
	if l.dead || (!careless && l.Remaining() == 0) {
		return false
	}
	sim := l.c.sim
	sim.report.Writes++
	sim.sent++
	number, as := sim.sent, l.exclusive
	l.c.After(0, func() { // the process may be paused here
		sim.emit(Event{What: Writes, Client: l.c.id, Store: -1, Lease: l.serial, Key: l.key, Token: as.token, Msg: number})
		sim.push(event{at: max(sim.now, l.c.writesHeldUntil) + sim.latency(), kind: hook, fn: func() { sim.write(l, as, number) }})
	})
	return true
}

// write handles a write that arrives at the resources.
func (sim *Simulation) write(l *Lease, as exclusivePeriod, number uint64) {
	k := sim.keys[l.key]
	e := Event{What: WriteDone, Client: l.c.id, Store: -1, Lease: l.serial, Key: l.key, Token: as.token, Msg: number}
	e.Stale = as.acquired < k.newestWriter
	if e.Stale {
		sim.report.Stale++
	}
	k.newestWriter = max(k.newestWriter, as.acquired)
	sim.emit(e)
	if sim.cfg.IsRedlock() {
		return // a resource has no token to check
	}
	e.Fenced = true
	if as.token < k.fence && !sim.cfg.Mutant.Has(FenceIgnoresTokens) {
		sim.report.Refused++
		e.What = WriteFails
		sim.emit(e)
		return
	}
	if as.acquired < k.fencedBegan && sim.order {
		sim.violate(Fence, l.key, "the write of lease %d (token %s) was accepted after a write of a later holder", l.serial, Token(as.token))
	}
	k.fence, k.fencedBegan = max(k.fence, as.token), max(k.fencedBegan, as.began)
	sim.emit(e)
}

// beginRecovery starts the second phase of a client: it cancels and releases everything, and
// then acquires two locks to show that it can.
func (c *Client) beginRecovery() {
	c.stopping = true
	if c.id < maxProbes {
		c.sim.probes++
	}
	if c.down {
		return // the client starts probing when it restarts
	}
	c.After(0, func() {
		for _, l := range append([]*Lease(nil), c.leases...) {
			l.Cancel()
			l.Release()
		}
		switch {
		case c.closing && !c.closed:
			c.onClose = func() { c.Open(); c.probe() }
		default:
			c.Open()
			c.probe()
		}
	})
}

// probe acquires and releases a lock twice and then closes the Locker. The acquisitions are at
// least MaxTTL/2 apart, so that every store is checked in between.
func (c *Client) probe() {
	if c.id >= maxProbes {
		c.Close(nil)
		return
	}
	left := 2
	var ask func()
	ask = func() {
		c.Acquire(Request{Key: c.id % c.sim.cfg.Keys, Wait: -1, Order: c.sim.cfg.Order}, func(l *Lease, n core.Notice) {
			switch n.Kind {
			case core.NoticeAcquired:
				c.After(50*time.Millisecond, l.Release)
			case core.NoticeLost:
				l.Release()
			case core.NoticeFailed, core.NoticeReleased:
				if n.Failure == core.FailureMismatch { // by now the client uses the new set
					c.After(time.Second, ask)
					return
				}
				left--
				if left > 0 {
					c.After(c.sim.cfg.MaxTTL/2+time.Second, ask)
					return
				}
				c.closeAfterRecoveries()
			}
		})
	}
	ask()
}

// closeAfterRecoveries closes the Locker when all its recoveries are done.
func (c *Client) closeAfterRecoveries() {
	if now := c.sim.set(); c.set != now && c.follower == nil {
		c.use(now)
		c.sweep()
	}
	for _, r := range c.recoveries {
		if r != nil {
			c.After(100*time.Millisecond, c.closeAfterRecoveries)
			return
		}
	}
	c.sim.probes--
	c.Close(nil)
}
