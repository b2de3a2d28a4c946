package storetest

import (
	"time"

	"github.com/quorumlock/quorum"
)

var acquireChecks = []check{
	{"acquire/grants a free key", "no lock could ever be acquired", func(c *checker) {
		g := c.acquire(owner())
		if g.Mode != quorum.ModeExclusive {
			c.failf("Grant.Mode = %s for an exclusive request", g.Mode)
		}
	}},
	{"acquire/rejects a second owner", "two owners would hold the same lock", func(c *checker) {
		a, b := owner(), owner()
		c.acquire(a)
		c.contended(b)
		c.extend(a)
	}},
	{"acquire/rejection reports the holder and its remaining TTL", "a waiter could not tell when to retry or report who holds the lock", func(c *checker) {
		c.acquire(owner(), label("host-7 pid 4711"))
		r := c.contended(owner())
		if r.Label != "host-7 pid 4711" {
			c.failf("RefusedError.Label = %q, want the holder's label", r.Label)
		}
		if r.Left <= 0 || r.Left > c.ttl+c.store.Limits().Grain+c.ttl {
			c.failf("RefusedError.Left = %v, want more than 0 and about %v", r.Left, c.ttl)
		}
	}},
	{"acquire/rejection is clean only if the owner has no vote", "a vote hidden by a clean rejection would never be rolled back", func(c *checker) {
		a := owner()
		c.acquire(at(a, 2))
		if r := c.denied(at(a, 1)); r.Clean {
			c.failf("RefusedError.Clean = true, but a later attempt of the owner has a vote")
		}
		if r := c.contended(owner()); r.Clean && c.store.Limits().Doubles {
			c.failf("RefusedError.Clean = true, but Limits.Doubles allows duplicated requests")
		}
	}},
	{"acquire/rejection leaves no vote", "the rejected owner would block the key after the holder released it", func(c *checker) {
		a, b := owner(), owner()
		c.acquire(a)
		c.contended(b)
		c.release(a)
		c.free()
	}},
	{"acquire/keys are independent", "a lock on one key would block another key", func(c *checker) {
		c.acquire(owner())
		c.acquire(owner(), key(c.key+" other"))
	}},
	{"acquire/grants at least the requested TTL", "the holder would rely on an expired vote", func(c *checker) {
		l := c.store.Limits()
		for i, ttl := range []time.Duration{c.short, c.short + time.Millisecond, c.short + 777*time.Microsecond, c.ttl - 1} {
			g := c.acquire(owner(), key(c.key+string(rune('a'+i))), withTTL(ttl))
			if g.TTL < ttl {
				c.failf("requested a TTL of %v, got %v", ttl, g.TTL)
			}
			if l.Grain > 0 && g.TTL > roundUp(ttl, l.Grain)+l.Grain {
				c.failf("requested a TTL of %v, got %v with Limits.Grain %v", ttl, g.TTL, l.Grain)
			}
		}
	}},
	{"acquire/reports that the previous holder released", "a job could not tell whether its predecessor finished", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.release(a)
		if g := c.acquire(owner()); g.Previous == quorum.PreviousExpired {
			c.failf("Previous = %s after a release, want released or unknown", g.Previous)
		}
	}},
	{"acquire/reports that the previous vote expired", "a job could not tell whether its predecessor crashed", func(c *checker) {
		c.acquire(owner(), withTTL(c.short))
		c.awaitExpiry()
		if g := c.acquire(owner()); g.Previous == quorum.PreviousReleased {
			c.failf("Previous = %s after an expiry, want expired or unknown", g.Previous)
		}
	}},
}

var attemptChecks = []check{
	{"attempt/duplicate returns the same vote", "a duplicated request would look like a new acquisition", func(c *checker) {
		a := owner()
		g := c.acquire(a)
		c.equal("the token of the duplicate", c.acquire(a).Token, g.Token)
		c.contended(owner())
	}},
	{"attempt/duplicate never shortens the vote", "a delayed duplicate would make the vote expire early", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.acquire(a, withTTL(c.short))
		c.awaitExpiry()
		c.contended(owner())
		c.extend(a)
	}},
	{"attempt/duplicate extends the vote", "the client would rely on a TTL that the store did not apply", func(c *checker) {
		a := owner()
		c.acquire(a, withTTL(c.short))
		c.acquire(a)
		c.awaitExpiry()
		c.contended(owner())
	}},
	{"attempt/duplicate keeps the mode", "a delayed duplicate would turn a writer into a reader", func(c *checker) {
		c.needShares()
		a := owner()
		c.acquire(a)
		c.acquire(a, shared)
		c.contended(owner(), shared)
	}},
	{"attempt/later attempt replaces an earlier one", "a retry would be blocked by its own earlier vote", func(c *checker) {
		a := owner()
		g1 := c.acquire(a)
		g2 := c.acquire(at(a, 2))
		c.above("the later attempt's token", g2.Token, g1.Token)
		c.notHeld(at(a, 1))
		c.extend(at(a, 2))
		c.contended(owner())
	}},
	{"attempt/earlier attempt is rejected", "a delayed request would replace the vote of a later attempt", func(c *checker) {
		a := owner()
		g := c.acquire(at(a, 3))
		c.denied(at(a, 2))
		c.equal("the later attempt's token", c.extend(at(a, 3)).Token, g.Token)
		c.notHeld(at(a, 2))
	}},
	{"attempt/delayed release of attempt 1 keeps attempt 2", "a delayed rollback would free the lock that the retry acquired", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.acquire(at(a, 2))
		_ = c.tryRelease(at(a, 1))
		c.contended(owner())
		c.extend(at(a, 2))
	}},
	{"attempt/numbers are scoped to the owner", "an owner with a higher attempt number would displace another owner", func(c *checker) {
		a, b := owner(), owner()
		c.acquire(at(a, 1))
		c.contended(at(b, 9))
		c.notHeld(at(b, 1))
		c.extend(at(a, 1))
	}},
	{"attempt/supports the largest number", "an attempt number stored in too few bits would wrap around", func(c *checker) {
		a := owner()
		c.acquire(at(a, 1<<32-2))
		c.acquire(at(a, 1<<32-1))
		c.denied(at(a, 1<<32-2))
		c.denied(at(a, 1))
		c.release(at(a, 1<<32-1))
		c.free()
	}},
}

var extendChecks = []check{
	{"extend/keeps the vote and its token", "a renewal would look like a lost lock", func(c *checker) {
		a := owner()
		g := c.acquire(a, withTTL(c.short))
		c.equal("the token after Extend", c.extend(a).Token, g.Token)
		c.awaitExpiry()
		c.contended(owner())
	}},
	{"extend/never shortens the vote", "a delayed renewal would make the vote expire while the holder relies on it", func(c *checker) {
		a := owner()
		c.acquire(a)
		g := c.extend(a, withTTL(c.short))
		if g.TTL < c.short {
			c.failf("Extend granted a TTL of %v, want at least %v", g.TTL, c.short)
		}
		c.awaitExpiry()
		c.contended(owner())
	}},
	{"extend/rejects another owner", "one owner could renew the vote of another", func(c *checker) {
		c.acquire(owner())
		c.notHeld(owner())
	}},
	{"extend/rejects a free key", "a renewal would create a lock that was never acquired", func(c *checker) {
		a := owner()
		c.notHeld(a)
		c.free()
	}},
	{"extend/rejects other attempts", "an earlier attempt would renew the vote of a later one", func(c *checker) {
		a := owner()
		c.acquire(at(a, 2))
		c.notHeld(at(a, 1))
		c.notHeld(at(a, 3))
		c.extend(at(a, 2))
	}},
	{"extend/rejects an expired vote on a free key", "a paused holder would continue as if it had never lost the lock", func(c *checker) {
		a := owner()
		c.acquire(a, withTTL(c.short))
		c.awaitExpiry()
		c.notHeld(a)
		c.free()
	}},
	{"extend/rejects an expired vote after another owner held the key", "a paused holder would not notice that another owner held the lock", func(c *checker) {
		a := owner()
		c.acquire(a, withTTL(c.short))
		c.awaitExpiry()
		c.free()
		c.notHeld(a)
	}},
	{"extend/rejects a released vote", "a delayed renewal would restore a released lock", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.release(a)
		c.notHeld(a)
		c.free()
	}},
	{"extend/floor raises the token and the counter", "the store could issue a confirmed token again", func(c *checker) {
		a := owner()
		g := c.acquire(a)
		floored := g.Token + 1000
		c.equal("the token after Extend with a higher floor", c.extend(a, floor(floored)).Token, floored)
		c.release(a)
		c.above("the next owner's token", c.acquire(owner()).Token, floored)
	}},
	{"extend/returns the vote's token if the floor is lower", "the holder could not detect that its vote was replaced", func(c *checker) {
		a := owner()
		g := c.acquire(a)
		c.needLeaf()
		c.equal("the token after Extend with a lower floor", c.extend(a, floor(g.Token-1)).Token, g.Token)
		c.equal("the token after Extend without a floor", c.extend(a, floor(0)).Token, g.Token)
	}},
	{"extend/rejection leaves the counter unchanged", "the owner check and the counter update would not be atomic", func(c *checker) {
		a, b := owner(), owner()
		g := c.acquire(a)
		c.notHeld(b, floor(g.Token+1000))
		c.equal("the holder's token", c.extend(a).Token, g.Token)
		c.release(a)
		if next := c.acquire(owner()).Token; next > g.Token+1000 {
			c.failf("the next token = %d: a rejected Extend raised the counter above %d", next, g.Token+1000)
		}
	}},
}

var releaseChecks = []check{
	{"release/frees the key", "every lock would stay held until its TTL expired", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.release(a)
		c.free()
	}},
	{"release/of a free key returns ErrNotHeld", "a client could not tell that it had lost the lock", func(c *checker) {
		c.releasesNothing("Release of a free key", owner())
	}},
	{"release/duplicate returns ErrNotHeld", "a duplicated release would be indistinguishable from a failure", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.release(a)
		c.releasesNothing("the second Release", a)
	}},
	{"release/by another owner has no effect", "any client could release another owner's lock", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.releasesNothing("Release by another owner", at(owner(), 9))
		c.contended(owner())
		c.extend(a)
	}},
	{"release/removes earlier attempts", "a rollback would leave the vote of an earlier attempt", func(c *checker) {
		a := owner()
		c.acquire(at(a, 2))
		c.release(at(a, 5))
		c.free()
	}},
	{"release/of an expired vote returns ErrNotHeld", "a holder that lost its lock would see a successful release", func(c *checker) {
		a := owner()
		c.acquire(a, withTTL(c.short))
		c.awaitExpiry()
		c.releasesNothing("Release of an expired vote", a)
	}},
	{"release/after expiry keeps the next holder", "a delayed release would free another owner's lock", func(c *checker) {
		a, b := owner(), owner()
		c.acquire(a, withTTL(c.short))
		c.awaitExpiry()
		c.acquire(b)
		_ = c.tryRelease(a)
		c.contended(owner())
		c.extend(b)
	}},
	{"release/duplicate keeps the next holder", "a release that is retried after a lost response would free another owner's lock", func(c *checker) {
		a, b := owner(), owner()
		c.acquire(a)
		c.release(a)
		c.acquire(b)
		c.releasesNothing("the second Release", a)
		c.extend(b)
		c.contended(owner())
	}},
	{"release/owner can acquire again", "a retry would be rejected although the lock is free", func(c *checker) {
		a := owner()
		g := c.acquire(a)
		c.release(a)
		c.above("the token of the next attempt", c.acquire(at(a, 2)).Token, g.Token)
	}},
	{"entomb/rejects a delayed acquire", "a delayed acquire would leave an orphaned vote", func(c *checker) {
		a := owner()
		_ = c.tryRelease(at(a, 2), entomb)
		c.denied(at(a, 1))
		c.denied(at(a, 2))
		c.free()
	}},
	{"entomb/rejects a delayed repair", "a delayed repair would restore a released lease", func(c *checker) {
		a := owner()
		g := c.acquire(a)
		c.release(a, entomb)
		c.denied(a, repairing(g.Token))
		c.free()
	}},
	{"entomb/allows the next attempt", "an acquisition that was rolled back once could never succeed", func(c *checker) {
		a := owner()
		c.acquire(at(a, 1))
		c.release(at(a, 1), entomb)
		c.acquire(at(a, 2))
		c.denied(at(a, 1))
		c.extend(at(a, 2))
	}},
	{"entomb/affects only its owner", "one owner's rollback would lock out another owner", func(c *checker) {
		_ = c.tryRelease(at(owner(), 9), entomb)
		c.free()
	}},
	{"entomb/keeps the vote of a later attempt", "a delayed rollback would free the lock that the retry acquired", func(c *checker) {
		a := owner()
		c.acquire(at(a, 2))
		_ = c.tryRelease(at(a, 1), entomb)
		c.extend(at(a, 2))
		c.contended(owner())
	}},
	{"entomb/keeps the highest attempt number", "a delayed rollback of attempt 1 would admit a delayed acquire of attempt 2", func(c *checker) {
		a := owner()
		_ = c.tryRelease(at(a, 3), entomb)
		_ = c.tryRelease(at(a, 1), entomb)
		c.denied(at(a, 2))
		c.denied(at(a, 3))
	}},
}

var expiryChecks = []check{
	{"expiry/frees the key", "a crashed holder would block the key forever", func(c *checker) {
		a, b := owner(), owner()
		g := c.acquire(a, withTTL(c.short))
		c.awaitExpiry()
		c.above("the successor's token", c.acquire(b).Token, g.Token)
		c.notHeld(a)
	}},
	{"expiry/is not early", "a contender would acquire the lock while the holder relies on its vote", func(c *checker) {
		c.notBefore(func() { c.acquire(owner(), withTTL(c.short)) })
	}},
	{"expiry/is not early after an extension", "a contender would acquire the lock while the holder relies on its renewal", func(c *checker) {
		a := owner()
		c.acquire(a, withTTL(c.short))
		if c.f.Advance != nil {
			c.f.Advance(c.short / 2)
		}
		c.notBefore(func() { c.extend(a, withTTL(c.short)) })
	}},
	{"expiry/does not affect other keys", "the expiry of one vote would free another lock", func(c *checker) {
		a := owner()
		other := key(c.key + " other")
		c.acquire(a, other)
		c.acquire(owner(), withTTL(c.short))
		c.awaitExpiry()
		c.extend(a, other)
		c.contended(owner(), other)
	}},
}

// notBefore checks that a vote with the short TTL, acquired by give, excludes contenders for its
// whole TTL. In real time it measures from before the request until after the contender's
// response, so a slow machine cannot fail it. It allows 1% for clock drift.
func (c *checker) notBefore(give func()) {
	if c.f.Advance != nil {
		give()
		c.f.Advance(c.short - c.short/20)
		c.contended(owner())
		c.f.Advance(c.short/20 + c.store.Limits().Grain + time.Millisecond)
		c.acquire(owner())
		return
	}
	start := time.Now()
	give()
	c.await("the vote to expire", 3*c.short+callTimeout, func() bool {
		_, err := c.tryAcquire(owner())
		return err == nil
	})
	if took := time.Since(start); took < c.short-c.short/100 {
		c.failf("a vote with a TTL of %v expired after %v", c.short, took)
	}
}
