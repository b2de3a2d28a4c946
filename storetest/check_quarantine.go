package storetest

import (
	"errors"
	"time"

	"github.com/quorumlock/quorum"
)

// stepBits is the number of token bits below the high-water mark. A store that was raised to G
// issues tokens above G·2^26.
const stepBits = 26

func (c *checker) step() quorum.Step {
	s, err := c.need[quorum.HighWater]().ReadStep(c.context(), c.request(quorum.Owner{}))
	if err != nil {
		c.fatalf("ReadStep = %v", err)
	}
	return s
}

func (c *checker) tryRaise(o quorum.Raise) error {
	return c.need[quorum.HighWater]().Raise(c.context(), c.request(quorum.Owner{}), o)
}

func (c *checker) raise(o quorum.Raise) {
	if err := c.tryRaise(o); err != nil {
		c.fatalf("Raise(%+v) = %v", o, err)
	}
}

// startQuarantine quarantines the store, as an operator would, and returns the ID of the quarantine.
func (c *checker) startQuarantine() string {
	if c.f.Advance != nil {
		c.f.Advance(time.Millisecond) // gives consecutive quarantines different end times
	}
	c.raise(quorum.Raise{Forgotten: true})
	s := c.step()
	if s.Quarantine == "" {
		c.fatalf("the store is not quarantined after a Raise with Forgotten")
	}
	return s.Quarantine
}

// wait waits until the quarantine has elapsed. It first sends a request, because that is what
// starts the countdown.
func (c *checker) wait() quorum.Step {
	s := c.step()
	if c.f.Advance != nil {
		c.f.Advance(c.maxTTL + c.store.Limits().Grain + time.Millisecond)
	}
	c.await("the quarantine to elapse", c.maxTTL+callTimeout, func() bool {
		s = c.step()
		return s.Over
	})
	return s
}

// quarantined checks that an Acquire is rejected because of the quarantine.
func (c *checker) quarantined(o quorum.Owner, mods ...mod) *quorum.RefusedError {
	g, err := c.tryAcquire(o, mods...)
	r := c.refused("Acquire in quarantine", g, err)
	if r.Outcome != quorum.OutcomeQuarantined {
		c.failf("Acquire in quarantine = %v (%v), want outcome quarantined", err, r.Outcome)
	}
	if errors.Is(err, quorum.ErrHeld) {
		c.failf("Acquire in quarantine = %v, want an error other than ErrHeld", err)
	}
	return r
}

var quarantineChecks = []check{
	{"quarantine/an operator can start one", "an operator could not report that a backup was restored", func(c *checker) {
		c.startQuarantine()
		r := c.quarantined(owner())
		if r.Left <= 0 || r.Left > c.maxTTL+c.store.Limits().Grain+time.Second {
			c.failf("the quarantine's Left = %v, want more than 0 and at most %v", r.Left, c.maxTTL)
		}
		if c.step().Over {
			c.failf("Step.Over = true at the start of a quarantine, want it only after MaxTTL")
		}
		if c.step().Unused {
			c.failf("Step.Unused = true, but the store may have lost votes")
		}
	}},
	{"quarantine/rejects all new votes", "a store that lost its data would admit a second holder", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.startQuarantine()
		c.quarantined(owner(), key(c.key+" other"))
		c.quarantined(owner(), kind(quorum.KindForce))
		c.quarantined(owner(), shared, key(c.key+" other"))
		c.extend(a)
	}},
	{"quarantine/allows extend", "holders would lose votes that the store still has", func(c *checker) {
		a := owner()
		g := c.acquire(a)
		c.startQuarantine()
		c.equal("the token", c.extend(a, floor(g.Token+3)).Token, g.Token+3)
	}},
	{"quarantine/allows repair", "a lease could not regain its vote on a store that lost it", func(c *checker) {
		a := owner()
		token := c.acquire(owner(), key(c.key+" first")).Token + 3
		c.startQuarantine()
		c.equal("the repaired vote's token", c.acquire(a, repairing(token)).Token, token)
		c.extend(a)
	}},
	{"quarantine/allows release", "a released lock would remain in the store", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.startQuarantine()
		c.release(a)
		c.notHeld(a)
	}},
	{"quarantine/allows demotion but not promotion", "a writer could not admit readers, or a reader would write while a lost vote is still relied on", func(c *checker) {
		c.needShares()
		w, r := owner(), owner()
		other := key(c.key + " other")
		c.acquire(at(w, 1))
		c.acquire(at(r, 1), shared, other)
		c.startQuarantine()
		c.acquire(at(w, 2), converting(quorum.ModeShared))
		c.quarantined(at(r, 2), converting(quorum.ModeExclusive), other)
		c.extend(at(r, 1), shared, other)
	}},
	{"quarantine/initialization ends it immediately", "new stores could not be initialized", func(c *checker) {
		q := c.startQuarantine()
		c.raise(quorum.Raise{Quarantine: q, Fresh: true})
		if s := c.step(); s.Quarantine != "" {
			c.failf("the store is still in quarantine %q", s.Quarantine)
		}
		c.free()
	}},
	{"quarantine/cannot end early", "the store would vote while a lost vote is still relied on", func(c *checker) {
		q := c.startQuarantine()
		step := c.step().Step
		for _, o := range []quorum.Raise{
			{Quarantine: q, Step: step + 5}, {Quarantine: q, Step: step + 5, Alone: true},
			{Quarantine: q, Step: step + 5, Alone: true, Unused: true},
		} {
			if err := c.tryRaise(o); err == nil {
				c.failf("Raise(%+v) before the quarantine elapsed = nil, want a rejection", o)
			}
		}
		c.quarantined(owner())
	}},
	{"quarantine/a voting store reports its high-water mark", "a store that lost its data could not recover from its peers", func(c *checker) {
		s := c.step()
		if s.Quarantine != "" || s.Step < 0 {
			c.failf("ReadStep of a voting store = %+v", s)
		}
		c.acquire(owner())
		if again := c.step(); again.Step < s.Step || again.Base < s.Base {
			c.failf("ReadStep decreased from %+v to %+v", s, again)
		}
	}},
	{"request/TTL above MaxTTL is rejected", "a store that lost a vote would vote again before that vote expired", func(c *checker) {
		c.need[quorum.HighWater]()
		_, err := c.tryAcquire(owner(), withTTL(c.maxTTL+time.Minute))
		c.fails("Acquire for longer than MaxTTL", err)
		c.free()
	}},
}

// In real time, the recovery checks use a short MaxTTL. newChecker recognizes
// them by name.
var recoveryChecks = []check{
	{"recovery/tokens exceed the raised high-water mark", "a store that lost its data would repeat tokens", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.release(a)
		c.startQuarantine()
		s := c.wait()
		c.quarantined(owner())
		c.raise(quorum.Raise{Quarantine: s.Quarantine, Step: s.Step + 10})
		c.above("the token of a key whose counter survived", c.acquire(owner()).Token, (s.Step+10)<<stepBits)
		c.above("the token of an unused key", c.acquire(owner(), key(c.key+" other")).Token, (s.Step+10)<<stepBits)
		if after := c.step(); after.Quarantine != "" || after.Step <= s.Step+10 || after.Base <= (s.Step+10)<<stepBits {
			c.failf("ReadStep after a Raise to %d = %+v", s.Step+10, after)
		}
	}},
	{"recovery/raise for an earlier quarantine is rejected", "a store would recover from outdated high-water marks", func(c *checker) {
		first := c.startQuarantine()
		c.raise(quorum.Raise{Quarantine: first, Fresh: true})
		second := c.startQuarantine()
		if first == second {
			c.failf("two quarantines have the same ID %q", first)
		}
		s := c.wait()
		if err := c.tryRaise(quorum.Raise{Quarantine: first, Step: s.Step + 5}); err == nil {
			c.failf("Raise for an earlier quarantine = nil, want a rejection")
		}
		c.quarantined(owner())
	}},
	{"recovery/raise is idempotent", "a duplicated request would raise the tokens again", func(c *checker) {
		c.startQuarantine()
		s := c.wait()
		o := quorum.Raise{Quarantine: s.Quarantine, Step: s.Step + 5}
		c.raise(o)
		before := c.step()
		o.Step += 1000
		_ = c.tryRaise(o)
		if after := c.step(); after.Base != before.Base || after.Step > before.Step+1 {
			c.failf("a second Raise changed the result of ReadStep from %+v to %+v", before, after)
		}
	}},
	{"recovery/a single store recovers from its clock", "a single store that lost its data would never vote again", func(c *checker) {
		a := owner()
		token := c.acquire(a).Token
		c.release(a)
		c.startQuarantine()
		s := c.wait()
		c.raise(quorum.Raise{Quarantine: s.Quarantine, Step: s.Step, Alone: true})
		c.above("the next token", c.acquire(owner()).Token, max(token, s.Step<<stepBits))
	}},
	{"recovery/restarted store does not vote", "the owner of a lost vote and another owner would both hold the lock", func(c *checker) {
		c.needRestart()
		c.acquire(owner())
		c.f.Restart(c.t, c.store)
		c.quarantined(owner())
		c.quarantined(owner(), kind(quorum.KindForce), key(c.key+" other"))
		if s := c.step(); s.Quarantine == "" {
			c.failf("ReadStep does not report the quarantine")
		}
	}},
	{"recovery/restarted store accepts a repair", "a holder could not regain its vote on a store that lost it", func(c *checker) {
		c.needRestart()
		a := owner()
		token := c.acquire(a).Token
		c.f.Restart(c.t, c.store)
		c.equal("the repaired vote's token", c.acquire(a, repairing(token)).Token, token)
		c.extend(a)
	}},
	{"recovery/restarted store does not repeat tokens", "the key's tokens would restart below those already issued", func(c *checker) {
		c.needRestart()
		a := owner()
		known := c.step().Step
		token := c.acquire(a).Token
		c.f.Restart(c.t, c.store)
		s := c.wait()
		c.raise(quorum.Raise{Quarantine: s.Quarantine, Step: max(known, s.Step, token>>stepBits)})
		c.above("the token after the restart", c.acquire(owner()).Token, token)
	}},
	{"recovery/each restart starts a new quarantine", "the quarantine after a second restart would end too early", func(c *checker) {
		c.needRestart()
		c.f.Restart(c.t, c.store)
		c.quarantined(owner())
		first := c.wait()
		c.f.Restart(c.t, c.store)
		c.quarantined(owner())
		if s := c.step(); s.Quarantine == first.Quarantine || s.Over {
			c.failf("ReadStep after the second restart = %+v, want a running quarantine other than %q", s, first.Quarantine)
		}
		if err := c.tryRaise(quorum.Raise{Quarantine: first.Quarantine, Step: first.Step}); err == nil {
			c.failf("Raise for the first quarantine = nil after the second restart, want a rejection")
		}
		c.quarantined(owner())
	}},
}

func (c *checker) needRestart() {
	if c.f.Restart == nil {
		c.skip("Factory.Restart is nil")
	}
	c.need[quorum.HighWater]()
}

func (c *checker) needCeilings() {
	if c.step().Clock == 0 {
		c.skip("the store reports no Step.Clock, so it does not support Raise.Ceiling")
	}
}

func (c *checker) highestCounter() int64 {
	highest, err := c.need[quorum.CounterScanner]().HighestCounter(c.context(), c.request(quorum.Owner{}))
	if err != nil {
		c.fatalf("HighestCounter = %v", err)
	}
	return highest
}

var ceilingChecks = []check{
	{"ceiling/the scan finds the highest counter", "a recovered store would repeat tokens", func(c *checker) {
		token := c.acquire(owner(), floor(c.highestCounter()+1)).Token
		c.equal("the highest counter after an acquisition", c.highestCounter(), token)
		for _, suffix := range []string{" z", "/count", " *}:count:"} {
			o, other := owner(), key(c.key+suffix)
			token = max(token, c.acquire(o, other).Token) + 1000
			c.extend(o, other, floor(token))
			c.release(o, other)
			c.equal("the highest counter after a release", c.highestCounter(), token)
		}
		if _, ok := quorum.As[quorum.HighWater](c.store); ok {
			c.startQuarantine()
			c.equal("the highest counter in quarantine", c.highestCounter(), token)
		}
	}},
	{"ceiling/every raise increases the base", "tokens could decrease, and lost values would count as complete", func(c *checker) {
		c.needCeilings()
		ceiling := c.step().Clock + 3<<stepBits
		c.raise(quorum.Raise{Ceiling: ceiling})
		c.equal("the step, which must contain the base,", c.step().Step, ceiling>>stepBits)
		c.raise(quorum.Raise{Quarantine: c.startQuarantine(), Ceiling: 1, Fresh: true})
		c.equal("the base after a raise to a lower ceiling", c.step().Base, ceiling+1)
		c.equal("the next token", c.acquire(owner()).Token, ceiling+2)
		if c.tryRaise(quorum.Raise{Ceiling: 1 << 53}) == nil {
			c.failf("a Raise to the ceiling 2^53 succeeded, which leaves no tokens")
		}
	}},
	{"ceiling/an early or outdated raise is rejected", "a store would vote while a lost vote is still relied on", func(c *checker) {
		c.needCeilings()
		earlier := c.startQuarantine()
		c.raise(quorum.Raise{Quarantine: earlier, Fresh: true})
		current := c.startQuarantine()
		for _, o := range []quorum.Raise{
			{}, {Quarantine: current}, {Quarantine: current, Alone: true, Unused: true}, {Quarantine: earlier, Fresh: true},
		} {
			o.Ceiling = c.step().Clock
			if c.tryRaise(o) == nil {
				c.failf("Raise(%+v) = nil, want a rejection", o)
			}
		}
		c.quarantined(owner())
	}},
	{"recovery/raise to a ceiling does not round up", "tokens would run ahead of the clock and repeat after a total data loss", func(c *checker) {
		c.needCeilings()
		o := owner()
		token := c.acquire(o).Token
		c.release(o)
		c.startQuarantine()
		s := c.wait()
		c.above("the clock after a quarantine", s.Clock, token)
		c.raise(quorum.Raise{Quarantine: s.Quarantine, Step: s.Step, Ceiling: s.Clock})
		c.equal("the base", c.step().Base, s.Clock)
		c.equal("the next token", c.acquire(owner()).Token, s.Clock+1)
	}},
}
