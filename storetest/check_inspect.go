package storetest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorum"
)

// inspect returns the state of the key, or skips the check if the store is not an Inspector.
func (c *checker) inspect(mods ...mod) quorum.State {
	s, err := c.need[quorum.Inspector]().Inspect(c.context(), c.request(quorum.Owner{}, mods...))
	if err != nil {
		c.fatalf("Inspect = %v", err)
	}
	return s
}

var inspectChecks = []check{
	{"inspect/reports the holder", "an operator could not see who holds a lock", func(c *checker) {
		a := owner()
		g := c.acquire(a, label("host-7 pid 4711"))
		s := c.inspect()
		if len(s.Holders) != 1 {
			c.fatalf("Inspect shows %d holders, want 1", len(s.Holders))
		}
		h := s.Holders[0]
		if h.Label != "host-7 pid 4711" || h.Token != g.Token || h.Mode != quorum.ModeExclusive || h.Owner != a.Digest() {
			c.failf("Inspect shows label %q, token %d, %s, owner %q; want %q, %d, exclusive, %q",
				h.Label, h.Token, h.Mode, h.Owner, "host-7 pid 4711", g.Token, a.Digest())
		}
		if h.Left <= 0 || h.Left > g.TTL+c.store.Limits().Grain+c.ttl {
			c.failf("Inspect shows %v left, want more than 0 and about %v", h.Left, g.TTL)
		}
		if s.Counter != 0 && s.Counter < g.Token {
			c.failf("Inspect shows counter %d below the token %d", s.Counter, g.Token)
		}
	}},
	{"inspect/reports no holder for a free key", "a free lock would appear to be held", func(c *checker) {
		if s := c.inspect(); len(s.Holders) != 0 {
			c.failf("Inspect of an unused key shows %+v", s.Holders)
		}
		a := owner()
		c.acquire(a)
		c.release(a)
		if s := c.inspect(); len(s.Holders) != 0 {
			c.failf("Inspect of a released key shows %+v", s.Holders)
		}
	}},
	{"inspect/omits expired votes", "a crashed holder would appear to be alive", func(c *checker) {
		c.inspect()
		c.acquire(owner(), withTTL(c.short))
		c.awaitExpiry()
		if s := c.inspect(); len(s.Holders) != 0 {
			c.failf("Inspect shows %+v after the vote expired", s.Holders)
		}
	}},
	{"inspect/reports every reader", "an operator could not see which readers block a writer", func(c *checker) {
		c.needShares()
		c.inspect()
		want := map[string]bool{}
		for _, l := range []string{"one", "two", "three"} {
			c.acquire(owner(), shared, label(l))
			want[l] = true
		}
		for _, h := range c.inspect().Holders {
			if h.Mode != quorum.ModeShared {
				c.failf("reader %q is shown as %s", h.Label, h.Mode)
			}
			delete(want, h.Label)
		}
		if len(want) > 0 {
			c.failf("Inspect does not show %v", want)
		}
	}},
	{"inspect/has no side effects", "inspecting a lock would extend or break it", func(c *checker) {
		a := owner()
		g := c.acquire(a, withTTL(c.short))
		for range 3 {
			c.inspect()
		}
		c.equal("the holder's token", c.extend(a, withTTL(c.short)).Token, g.Token)
		c.awaitExpiry()
		c.free()
	}},
	{"inspect/hides the owner ID", "anyone who can inspect a lock could release it", func(c *checker) {
		a := owner()
		c.acquire(a)
		s := c.inspect()
		c.hides(a, s)
		for _, h := range s.Holders {
			if strings.Contains(strings.ToLower(h.Owner), a.Hex()) {
				c.failf("Inspect shows the owner's ID")
			}
		}
	}},
}

// list returns the keys from all pages, or skips the check if the store is not a Lister.
func (c *checker) list() (names []string) {
	from := map[string]bool{}
	for next := ""; !from[next]; {
		from[next] = true
		page, err := c.need[quorum.Lister]().List(c.context(), quorum.Request{Limit: callTimeout / 2}, next)
		if err != nil {
			c.fatalf("List(%q) = %v", next, err)
		}
		names = append(names, page.Names...)
		next = page.Next
		if next == "" {
			return names
		}
	}
	c.fatalf("List returned the same cursor twice")
	return nil
}

var listChecks = []check{
	{"list/includes held keys", "an operator could not see which locks are held", func(c *checker) {
		c.list()
		var want []string
		for _, name := range []string{"plain", "a/b", "100%", "*[x]?", "vote:x", "}:vote:y", "ü ✓", "..", "a'b\"c\\", "line\nend ", "read/01"} {
			name = c.key + name
			if limit := c.store.Limits().MaxKey; limit == 0 || len(name) <= limit {
				c.acquire(owner(), key(name))
				want = append(want, name)
			}
		}
		if c.store.Limits().Shares {
			c.acquire(owner(), key(c.key+" read"), shared)
			want = append(want, c.key+" read")
		}
		got := c.list()
		for _, name := range want {
			if !slices.Contains(got, name) {
				c.failf("List omits the held key %q", name)
			}
		}
	}},
	{"list/omits free keys", "a free lock would appear to be held", func(c *checker) {
		c.list()
		a := owner()
		c.acquire(a)
		c.release(a)
		if got := c.list(); slices.Contains(got, c.key) {
			c.failf("List includes the released key %q", c.key)
		}
	}},
	{"list/pages cover all keys", "locks would be missing from a long list", func(c *checker) {
		c.list()
		const many = 300
		for i := range many {
			c.acquire(owner(), key(fmt.Sprint(c.key, " ", i)), withTTL(c.maxTTL))
		}
		got := c.list()
		for i := range many {
			if name := fmt.Sprint(c.key, " ", i); !slices.Contains(got, name) {
				c.fatalf("List omits %q, one of %d held keys", name, many)
			}
		}
	}},
}
