package storetest

import "github.com/quorumlock/quorum"

var unsharedChecks = []check{
	{"shared/is granted exclusively without Limits.Shares", "a reader would assume that other readers can join it", func(c *checker) {
		if c.store.Limits().Shares {
			c.skip("Limits.Shares is true")
		}
		if g := c.acquire(owner(), shared); g.Mode != quorum.ModeExclusive {
			c.failf("Grant.Mode = %s although Limits.Shares is false", g.Mode)
		}
		c.contended(owner(), shared)
	}},
}

var sharedChecks = requiring((*checker).needShares, []check{
	{"shared/readers hold the key concurrently", "readers would block each other", func(c *checker) {
		for want := 1; want <= 3; want++ {
			g := c.acquire(owner(), shared)
			if g.Mode != quorum.ModeShared || g.Readers != want {
				c.failf("reader %d was granted %s with %d readers, want shared and %d", want, g.Mode, g.Readers, want)
			}
		}
	}},
	{"shared/readers exclude a writer", "a writer would run concurrently with readers", func(c *checker) {
		a, b := owner(), owner()
		c.acquire(a, shared)
		c.acquire(b, shared)
		c.contended(owner())
		c.release(a)
		c.contended(owner())
		c.release(b)
		c.acquire(owner())
	}},
	{"shared/a writer excludes readers", "a reader would run concurrently with a writer", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.contended(owner(), shared)
		c.extend(a)
	}},
	{"shared/reader's token exceeds the previous writer's", "a reader's token would not show which writes it has seen", func(c *checker) {
		w := owner()
		g := c.acquire(w)
		c.release(w)
		first := c.acquire(owner(), shared).Token
		c.above("the first reader's token", first, g.Token)
		c.equal("the second reader's token", c.acquire(owner(), shared).Token, first)
	}},
	{"shared/writer's token exceeds the previous readers'", "a writer would reuse a reader's token", func(c *checker) {
		r := owner()
		read := c.acquire(r, shared).Token
		c.release(r)
		c.above("the writer's token", c.acquire(owner()).Token, read)
	}},
	{"shared/raising a reader's token raises the counter", "a reader's confirmed token could be issued to a writer", func(c *checker) {
		r := owner()
		read := c.acquire(r, shared).Token
		c.equal("the raised token", c.extend(r, shared, floor(read+40)).Token, read+40)
		c.release(r)
		c.above("the writer's token", c.acquire(owner()).Token, read+40)
	}},
	{"shared/acquire honors the floor", "the votes of one read lease would have different tokens", func(c *checker) {
		r := owner()
		read := c.acquire(r, shared).Token
		c.equal("the second reader's token", c.acquire(owner(), shared, floor(read+40)).Token, read+40)
		c.equal("the first reader's token", c.extend(r, shared).Token, read)
	}},
	{"shared/readers expire independently", "a reader with a short TTL would expire the other readers' votes", func(c *checker) {
		a, b := owner(), owner()
		c.acquire(a, shared)
		c.acquire(b, shared, withTTL(c.short))
		c.awaitExpiry()
		c.extend(a, shared)
		c.notHeld(b, shared)
		c.contended(owner())
		c.release(a)
		c.free()
	}},
	{"shared/release keeps the other readers", "one reader would release the votes of all others", func(c *checker) {
		a, b := owner(), owner()
		c.acquire(a, shared)
		c.acquire(b, shared)
		c.release(a)
		c.notHeld(a, shared)
		c.extend(b, shared)
		c.contended(owner())
	}},
	{"shared/several readers can be repaired", "readers could not regain their votes on a store that was unavailable", func(c *checker) {
		a, b := owner(), owner()
		token := c.acquire(owner(), key(c.key+" first")).Token + 3
		c.equal("the first reader's token", c.acquire(a, shared, repairing(token)).Token, token)
		c.equal("the second reader's token", c.acquire(b, shared, repairing(token)).Token, token)
		c.contended(owner(), repairing(token+1))
		c.extend(a, shared)
		c.extend(b, shared)
	}},
	{"shared/a retry counts as one reader", "a retry would count twice and block its own promotion", func(c *checker) {
		a := owner()
		c.acquire(at(a, 1), shared)
		if g := c.acquire(at(a, 2), shared); g.Readers != 1 {
			c.failf("Readers = %d after a retry of the only reader, want 1", g.Readers)
		}
		c.notHeld(at(a, 1), shared)
		c.release(at(a, 2))
		c.free()
	}},
	{"shared/extend reports the number of readers", "a reader could not see that others would block its promotion", func(c *checker) {
		a := owner()
		c.acquire(a, shared)
		c.acquire(owner(), shared)
		if g := c.extend(a, shared); g.Readers != 2 || g.Mode != quorum.ModeShared {
			c.failf("Extend returned %s with %d readers, want shared with 2", g.Mode, g.Readers)
		}
	}},
})

var convertChecks = requiring((*checker).needShares, []check{
	{"convert/promotes the only reader", "a reader would have to release the lock before it could write", func(c *checker) {
		a := owner()
		read := c.acquire(at(a, 1), shared).Token
		g := c.acquire(at(a, 2), converting(quorum.ModeExclusive))
		c.above("the writer's token", g.Token, read)
		if g.Mode != quorum.ModeExclusive {
			c.failf("a promotion was granted %s", g.Mode)
		}
		c.contended(owner(), shared)
		c.notHeld(at(a, 1))
		c.extend(at(a, 2))
	}},
	{"convert/rejects a promotion while another reader holds the key", "a writer would run concurrently with readers", func(c *checker) {
		a, b := owner(), owner()
		read := c.acquire(at(a, 1), shared).Token
		c.acquire(b, shared)
		r := c.denied(at(a, 2), converting(quorum.ModeExclusive))
		if r.Clean {
			c.failf("RefusedError.Clean = true for a promotion, but the shared vote remains")
		}
		c.equal("the read vote's token", c.extend(at(a, 1), shared).Token, read)
		c.extend(b, shared)
	}},
	{"convert/rejects a promotion without a vote", "an owner whose vote had expired would become the writer", func(c *checker) {
		c.denied(at(owner(), 2), converting(quorum.ModeExclusive))
		c.free()
	}},
	{"convert/demotion admits readers atomically", "a writer would have to release the lock before it could read", func(c *checker) {
		a, b := owner(), owner()
		write := c.acquire(at(a, 1)).Token
		g := c.acquire(at(a, 2), converting(quorum.ModeShared), floor(write))
		c.equal("the reader's token", g.Token, write)
		if g.Mode != quorum.ModeShared || g.Readers != 1 {
			c.failf("a demotion was granted %s with %d readers, want shared with 1", g.Mode, g.Readers)
		}
		c.above("the next reader's token", c.acquire(b, shared).Token, write)
		c.contended(owner())
		c.extend(at(a, 2), shared)
	}},
	{"convert/demotion keeps the token if the floor is lower", "a demotion would change the lease's token", func(c *checker) {
		c.needLeaf()
		a := owner()
		write := c.acquire(at(a, 1)).Token
		c.equal("the reader's token", c.acquire(at(a, 2), converting(quorum.ModeShared)).Token, write)
	}},
	{"convert/demotion honors the floor", "the votes of a demoted lease would have different tokens", func(c *checker) {
		a := owner()
		write := c.acquire(at(a, 1)).Token
		c.equal("the reader's token", c.acquire(at(a, 2), converting(quorum.ModeShared), floor(write+9)).Token, write+9)
		c.release(at(a, 2))
		c.above("the next writer's token", c.acquire(owner()).Token, write+9)
	}},
	{"convert/rejects a delayed request in the old mode", "a duplicated request would turn a reader into a writer", func(c *checker) {
		a := owner()
		write := c.acquire(at(a, 1)).Token
		c.acquire(at(a, 2), converting(quorum.ModeShared), floor(write))
		c.denied(at(a, 1))
		c.acquire(owner(), shared)
	}},
	{"convert/converted vote expires", "the promoted vote of a crashed writer would remain forever", func(c *checker) {
		a := owner()
		c.acquire(at(a, 1), shared, withTTL(c.short))
		c.acquire(at(a, 2), converting(quorum.ModeExclusive), withTTL(c.short))
		c.awaitExpiry()
		c.notHeld(at(a, 2))
		c.free()
	}},
})

var forceChecks = []check{
	{"force/replaces the holder", "an operator could not free a stuck lock", func(c *checker) {
		a, b := owner(), owner()
		held := c.acquire(a).Token
		g := c.acquire(b, kind(quorum.KindForce))
		c.above("the new holder's token", g.Token, held)
		c.notHeld(a)
		c.extend(b)
		c.contended(owner())
	}},
	{"force/acquires a free key", "a takeover would fail if the lock had just been released", func(c *checker) {
		c.acquire(owner(), kind(quorum.KindForce))
		c.contended(owner())
	}},
	{"force/removed owner cannot repair its vote", "the removed holder would regain the lock automatically", func(c *checker) {
		a, b := owner(), owner()
		held := c.acquire(a).Token
		c.acquire(b, kind(quorum.KindForce))
		c.release(b)
		c.denied(a, repairing(held))
		c.free()
	}},
	{"force/removed owner learns who took over", "a holder would not know why it lost its lock", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.acquire(owner(), kind(quorum.KindForce), label("operator on host-9"))
		g, err := c.tryExtend(a)
		r := c.refused("Extend", g, err)
		if !r.Forced || r.Label != "operator on host-9" {
			c.failf("Extend by the removed owner = %q (Forced %v, Label %q), want Forced and the new holder's label", r.Error(), r.Forced, r.Label)
		}
	}},
	{"force/removed owner learns of it after the release", "a replaced holder would add its vote again and keep its lease", func(c *checker) {
		c.needLeaf()
		a, b := owner(), owner()
		held := c.acquire(a).Token
		counter := c.acquire(b, kind(quorum.KindForce)).Token
		c.release(b)
		check := func(verb string, r *quorum.RefusedError) {
			if !r.Forced || r.Counter != counter {
				c.failf("%s by the removed owner reports Forced %v and Counter %d, want true and %d", verb, r.Forced, r.Counter, counter)
			}
		}
		g, err := c.tryExtend(a, floor(held))
		check("Extend", c.refused("Extend", g, err))
		check("a repair", c.denied(a, repairing(held)))
	}},
	{"force/removes all readers", "a reader would run concurrently with the new writer", func(c *checker) {
		c.needShares()
		a, b := owner(), owner()
		c.acquire(a, shared)
		c.acquire(b, shared)
		c.acquire(owner(), kind(quorum.KindForce))
		c.notHeld(a, shared)
		c.notHeld(b, shared)
	}},
}
