package simulation

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
)

// query calls one of the methods that take no lock.
func (k *call) query() {
	pick(k.random, k.queryLeader, k.queryLeader, k.lookup, k.lookup, k.inspect, k.list, k.check, k.readValue, k.readTicks, k.administer)()
}

// holdersDuring runs query and returns the leases on key that were valid throughout. The stores
// must report them, unless Force was used.
func (s *simulation) holdersDuring(key string, query func()) (holders []*holding) {
	s.history.locked(func() {
		for _, h := range s.history.held {
			if h.Key() == key && h.validity() > 0 {
				holders = append(holders, h)
			}
		}
	})
	query()
	s.history.locked(func() {
		holders = slices.DeleteFunc(holders, func(h *holding) bool {
			return h.validity() <= 0 || s.history.forced(key, s.from(h.call.from))
		})
	})
	return holders
}

func (k *call) queryLeader() {
	s, op := k.client.sim, k.begin("Leader")
	var name string
	var err error
	leaders := s.holdersDuring(leaderKey, func() { name, err = k.client.locker.Leader(k.ctx, leaderKey) })
	switch {
	case err != nil && !errors.Is(err, quorum.ErrNotHeld):
		op.judgeQueryError(err, leaderKey, leaders)
	case len(leaders) > 0 && name != leaders[0].client.name:
		s.judgeOverlookedHolder(op, leaders[0], name)
	}
}

func (k *call) lookup() {
	s, op, keys := k.client.sim, k.begin("Lookup"), []string{leaderKey}
	s.history.locked(func() {
		for _, h := range s.history.held {
			keys = append(keys, h.Key())
		}
	})
	key := pick(k.random, keys...)
	var usage quorum.Usage
	var err error
	holders := s.holdersDuring(key, func() { usage, err = k.client.locker.Lookup(k.ctx, key) })
	switch {
	case err != nil && s.timeline.disturbed(op.window()): // only a store without a response leaves Lookup in doubt
		op.judgeQueryError(err, key, holders)
	case err != nil:
		op.judge(err)
	case key == leaderKey && len(usage.Holders) > 1:
		s.fail("wrong/Lookup/two leaders", "%v got %+v", k.client, usage)
	case len(usage.Holders) < len(holders),
		key == leaderKey && len(holders) > 0 && !strings.HasPrefix(usage.Holders[0].Label, holders[0].client.name+" "):
		var e *excuse
		for _, h := range holders {
			e = cmp.Or(e, op.explainOverlooked(h).when(len(usage.Holders) > 0)) // it may omit a reader, but not call the key free
		}
		// The added stores lack the vote until the lease has moved.
		s.require("wrong/Lookup", cmp.Or(e, excuseOmittedHolder.when(s.timeline.changing(op.window()))),
			"%v has held %s since %v, but %v got %+v", holders[0].client, key, holders[0].since, k.client, usage)
	}
}

func (k *call) inspect() {
	s, op, key := k.client.sim, k.begin("Inspect"), pick(k.random, leaderKey, plainKey(0))
	var status *quorum.Status
	holders := s.holdersDuring(key, func() { status = must(k.client.locker.Inspect(k.ctx, key)) })
	if len(holders) > 0 && status.Verdict == quorum.VerdictFree {
		s.judgeOverlookedHolder(op, holders[0], status)
	}
	s.checkSpare(op, status)
}

func (k *call) list() {
	s, op, key := k.client.sim, k.begin("List"), pick(k.random, leaderKey, plainKey(0))
	var listing *quorum.Listing
	holders := s.holdersDuring(key, func() { listing = must(k.client.locker.List(k.ctx, 0)) })
	if len(holders) > 0 && listing.Complete && !slices.ContainsFunc(listing.Names, func(s *quorum.Status) bool { return s.Key == key }) {
		s.judgeOverlookedHolder(op, holders[0], listing)
	}
}

func (k *call) check() { k.begin("Check").judge(k.client.locker.Check(k.ctx)) }

func (k *call) readValue() {
	s, op := k.client.sim, k.begin("Value")
	var written string
	s.history.locked(func() { written = s.history.written })
	got, err := k.client.locker.Value(k.ctx, valueKey)
	if op.judge(err); err == nil && got < written {
		s.judgeLostValue("safety/stale Locker.Value", writtenAt(written), "%v read %q after %q was written", k.client, got, written)
	}
}

func (k *call) readTicks() {
	s, op := k.client.sim, k.begin("Ticks")
	var recorded []string
	s.history.locked(func() {
		for name, tick := range s.history.ticks {
			if tick.recorded {
				recorded = append(recorded, name)
			}
		}
	})
	slices.Sort(recorded) // the map is older than the bubble, so its order does not repeat
	got, err := k.client.locker.Ticks(k.ctx, jobKey)
	op.judge(err)
	s.history.locked(func() {
		for _, name := range recorded {
			if err == nil && !slices.Contains(got, name) && !s.history.tick(name).reopened {
				s.judgeLostValue("safety/tick missing", s.history.tick(name).succeededAt, "%v got %v without %s", k.client, got, name)
			}
		}
	})
}

// administer calls the methods with which operators manage stores. Their errors only describe the
// stores, so the oracles check their effect on other calls.
func (k *call) administer() {
	s, l := k.client.sim, k.client.locker
	ctx, cancel := context.WithTimeout(k.ctx, 5*time.Second)
	defer cancel()
	switch set := s.deployment.sets()[0]; {
	case s.on[faultMassLoss] && !s.healed():
		_ = l.Forgotten(ctx, storeName(pick(k.random, set.stores.ids()...)))
	case s.on[faultMassLoss] || k.random.oneIn(2): // Init must not be called after all stores have lost their data
		_, _ = l.Used(ctx)
	default:
		_ = l.Init(ctx)
	}
}
