package core

import (
	"hash/maphash"
	"slices"

	"github.com/quorumlock/quorum/clock"
)

// Clone returns a copy of a change whose calls have been taken.
func (c *SetChange) Clone() *SetChange {
	clone := *c
	clone.calls = nil
	return &clone
}

// Nonces numbers the nonces of a state in the order in which they appear. Only their equality matters, so
// states that differ in nothing else are equivalent.
type Nonces struct{ seen []stamp }

// Reset prepares n for another state.
func (n *Nonces) Reset() { n.seen = n.seen[:0] }

func (n *Nonces) rename(s stamp) stamp {
	if s == 0 {
		return 0
	}
	if !slices.Contains(n.seen, s.nonce()) {
		n.seen = append(n.seen, s.nonce())
	}
	return stamp(slices.Index(n.seen, s.nonce())+1)<<1 | s&stampCommitted
}

// Rename replaces the nonce in sets with its number.
func (n *Nonces) Rename(sets Fingerprints) Fingerprints {
	if sets.stamp() == 0 {
		return sets
	}
	return withStamp(sets.of[0], n.rename(sets.stamp())) // the joint sets of tests are smaller than their derived fingerprints
}

// WriteState hashes the state of a change, apart from its configuration. Times become ages of at most MaxTTL.
// Token values are left out, as are fields that are overwritten before they are read again. Every other
// field is included, so a new field can make a search slower but cannot make it miss states.
func (c *SetChange) WriteState(h *maphash.Hash, now clock.Instant, nonces *Nonces) {
	maxTTL := c.cfg.Request.MaxTTL
	age := func(t clock.Instant, matters bool) clock.Instant {
		if !matters {
			return 0
		}
		return clock.Instant(min(now.Sub(t), maxTTL))
	}
	p := c.planner
	raising := c.task == taskReadSteps || c.task == taskRaise
	var readTooEarly Mask
	for i := range c.cfg.Old.N() {
		p.sets[i] = nonces.Rename(p.sets[i])
		o := &p.wait.observed[i]
		if o.first.Committed() {
			o.first = nonces.Rename(o.first)
		} else {
			o.first = Fingerprints{n: min(o.first.n, 1)}
		}
		if !p.wait.joined.Has(i) {
			*o = observation{first: o.first}
			continue
		}
		if (raising || p.tokens.raised != 0) && p.tokens.readAt < o.since.Add(maxTTL) {
			readTooEarly = readTooEarly.With(i)
		}
		nonce := o.last.stamp().nonce()
		o.since, o.after = age(o.since, true), age(o.after, nonce == 0)
		if o.last != c.cfg.setsAt(ChangeOpened) { // of any other sets, only the nonce matters
			o.last = withStamp(c.cfg.Joint, nonces.rename(nonce))
		}
	}
	p.began = age(p.began, c.task == taskSurvey)
	if p.mayOpen() {
		p.mayOpenAt = age(p.mayOpenAt, true)
	}
	p.tokens.overdue = min(p.tokens.overdue, maxTTL).Truncate(maxTTL) // only whether it has reached MaxTTL matters
	p.wait.updateAt = age(p.wait.updateAt, c.task == taskUpdate || p.wait.applied != 0)
	p.cfg, p.nonce, p.wait.steady, p.tokens.readAt, p.tokens.oldStep, p.tokens.ceiling = nil, 0, 0, 0, 0, 0
	if !raising {
		p.tokens.responded, p.tokens.oldVoting, p.tokens.voting = 0, 0, 0
	}
	maphash.WriteComparable(h, p)

	task := [4]int64{int64(c.task), int64(readTooEarly)}
	switch c.task {
	case taskPause:
		task[2] = int64(max(c.wakeAt.Sub(now), 0))
	case taskWork:
		task[2], task[3] = int64(c.work), int64(c.requested)
	}
	maphash.WriteComparable(h, task)
}
