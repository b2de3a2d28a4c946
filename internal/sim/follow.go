package sim

import (
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Change is a membership change. The members of Joint are all stores, in order.
type Change struct {
	Old, Joint, New *Set
	// Follows reports whether a client knows both sets and follows the change. Other clients
	// switch to Config.CurrentSet when they restart or are rejected.
	Follows func(client int) bool
}

// stagePollInterval is how often a following client reads the stage.
const stagePollInterval = 500 * time.Millisecond

// setAt returns the set whose stores are used at a position.
func (ch *Change) setAt(p core.Position) *Set {
	return [...]*Set{ch.Old, ch.Joint, ch.Joint, ch.New}[p]
}

// Config returns the configuration of a state machine that advances the change to until.
func (ch *Change) Config(until core.ChangeStage, maxTTL time.Duration, bugs core.Bugs) core.SetChangeConfig {
	cfg := core.SetChangeConfig{
		From: ch.Old.Fingerprint, Joint: ch.Joint.Fingerprint, To: ch.New.Fingerprint, Until: until,
		Request: core.Request{MaxTTL: maxTTL, Set: ch.Joint.Fingerprint}, CallLimit: time.Second, Bugs: bugs,
	}
	cfg.OldStores, cfg.Old = ch.within(ch.Old)
	cfg.NewStores, cfg.New = ch.within(ch.New)
	return cfg
}

// within returns the members and the rule of s in terms of global store indexes.
func (ch *Change) within(s *Set) (members core.Mask, _ *core.Rule) {
	for _, store := range s.Members {
		members = members.With(store)
	}
	return members, core.Tabulate(len(ch.Joint.Members), func(votes core.Mask) bool {
		var own core.Mask
		for i, store := range s.Members {
			if votes.Has(store) {
				own = own.With(i)
			}
		}
		return s.Rule.Met(own)
	})
}

// follower is the state of a client process that follows a change.
type follower struct {
	core.Follower
	reading core.SetChangeConfig
	bridge  *core.Bridge
	polling bool
}

// startFollowing makes a starting client follow the change, if it knows both sets.
func (c *Client) startFollowing() {
	ch := c.sim.cfg.Change
	if ch == nil || !ch.Follows(c.id) {
		return
	}
	f := &follower{reading: ch.Config(core.ChangeNone, c.sim.cfg.MaxTTL, c.sim.cfg.Bugs)}
	f.bridge = &core.Bridge{Old: f.reading.Old, Joint: ch.Joint.Rule, OldStores: f.reading.OldStores, From: ch.Old.Fingerprint}
	for ch.setAt(f.Position) != c.set {
		f.Position++
	}
	c.follower = f
	var tick func()
	tick = func() {
		c.readStage()
		if !f.Done() {
			c.After(stagePollInterval, tick)
		}
	}
	c.After(c.sim.upTo(OfWork, stagePollInterval), tick)
}

// readStage reads the stage of the change and passes the result to all leases.
func (c *Client) readStage() {
	f := c.follower
	if f == nil || f.polling || f.Done() || c.closed {
		return
	}
	f.polling = true
	reading := core.NewSetChange(f.reading)
	reading.Start(c.Now())
	c.Operate(reading, func() bool {
		if !reading.Settled() {
			return false
		}
		c.After(0, func() {
			f.polling = false
			f.Observe(core.Locate(f.reading, f.Position, reading.Responses()))
			c.use(c.sim.cfg.Change.setAt(f.Position))
			for _, l := range slices.Clone(c.leases) {
				l.m.Retarget(c.Now(), f.Position)
				l.settle()
			}
		})
		return true
	})
}

// move makes the moves that are due, as the production lease does after every event.
func (l *Lease) move() {
	for to, due := l.m.NextMove(); due; to, due = l.m.NextMove() {
		c, from := l.c, l.set
		l.unsubscribe()
		for len(l.pending) > 0 {
			l.finishCall(l.pending[0].store, l.pending[0].seq, core.Unknown)
		}
		l.set = c.sim.cfg.Change.setAt(to)
		sources := make([]core.Mask, len(l.set.Members))
		for i, store := range from.Members {
			if j := slices.Index(l.set.Members, store); j >= 0 {
				sources[j] = sources[j].With(i)
			} else {
				l.dropped = l.dropped.With(store)
			}
		}
		l.members, l.health = l.set.Members, &core.Health{}
		if l.set == c.set {
			l.health = &c.health[0]
		}
		cfg := l.config()
		l.m.Move(c.Now(), core.Move{To: to, Config: &cfg, Ranking: cfg.Ranking, Sources: sources})
		c.sim.reportOf(l).Moves++
	}
}

// restart continues an acquisition on the set to which its client has moved.
func (l *Lease) restart() {
	l.c.After(0, func() {
		r := l.request
		if r.Wait > 0 {
			r.Wait = max(r.Wait-(l.c.sim.now-l.began), time.Millisecond)
		}
		r.place = l.m.QueuePosition()
		l.c.Acquire(r, l.onNotice)
	})
}
