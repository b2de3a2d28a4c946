package core

import "github.com/quorumlock/quorum/clock"

// abandon abandons a change, so that all stores serve only the old set again. It also abandons
// other changes from the same old set that have not passed ChangeJoining, because two such changes
// can block each other.
//
// Joint clients need a quorum of the old set, and their votes remain until they expire. Only
// clients of the new set could therefore hold a lock concurrently with clients of the old set. If
// a store serves the new set and no quorum serves the old one, the change cannot be abandoned.
//
// The old set is restored before the joint one is withdrawn, so that clients always have a set to
// use, even if the abandon is interrupted.
func (c *SetChange) abandon(now clock.Instant) {
	old := SetsOf(c.cfg.From)
	if c.silent&c.cfg.OldStores != 0 {
		old = incomplete(c.cfg.From) // they may have left the set
	}
	var back, foreign Set
	for i := range c.cfg.Old.N() {
		inOld, sets := c.cfg.OldStores.Has(i), c.sets[i]
		switch {
		case c.silent.Has(i) || sets == old || sets.N == 0:
		case c.stages[i] != changeForeign || sets.Has(c.cfg.From) || !inOld && c.servedWithOld(sets):
			back = back.With(i)
		case inOld:
			foreign = foreign.With(i)
		}
	}
	r := c.reading()
	restored, joined, empty := c.cfg.Old.Met(r.old), c.between(ChangeJoined, ChangeJoined), r.empty&c.cfg.OldStores
	switch {
	case c.between(ChangeOpened, ChangeDone) != 0 && !c.oldServed(), !c.cfg.Old.Met(c.all() &^ foreign):
		c.finish(true)
	case !restored && joined != 0:
		c.moveBack(now, joined, c.serves(ChangeJoining))
	case restored && back != 0:
		c.moveBack(now, back, old)
	case restored && c.cfg.Work && !c.recorded:
		c.startWork(now, WorkRecord, c.cfg.OldStores&r.old)
	case restored:
		c.stage = ChangeOld
		c.finish(false)
	case !c.cfg.Old.Met(r.old|empty) || c.cfg.New.Met(c.silent):
		c.pause(now, changePause)
	case c.cfg.New.Met(c.silent | c.between(changeForeign, changeForeign)):
		c.finish(true)
	default:
		// The new set was never opened, so the empty stores were not erased after a completed change.
		c.moveBack(now, empty, old)
	}
}

// moveBack makes the given stores serve sets. Stores outside the old set come first, so that a
// delayed request or a concurrent change cannot open the new set on them; that change then detects
// that a quorum serves the old set again.
func (c *SetChange) moveBack(now clock.Instant, stores Set, sets Sets) {
	if outside := stores &^ c.cfg.OldStores; outside != 0 {
		stores = outside
	}
	c.startTask(now, taskMove, stores)
	for i := range c.cfg.Old.N() {
		if stores.Has(i) {
			c.send(i, Serve, func(r *Request) { r.Serve = &ServeOrder{c.sets[i], sets} })
		}
	}
}

// servedWithOld reports whether some store serves one of the given sets together with the old set,
// which means that it belongs to another change from the old set.
func (c *SetChange) servedWithOld(sets Sets) bool {
	for i := range c.cfg.Old.N() {
		if other := c.sets[i]; !c.silent.Has(i) && sets.N == 1 && other.N == 2 && other.Has(c.cfg.From) && other.Has(sets.Of[0]) {
			return true
		}
	}
	return false
}
