package storetest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
)

var requestChecks = []check{
	{"limits/name and limits are constant", "clients would compute different fingerprints for the same set", func(c *checker) {
		again := c.f.New(c.t)
		if c.store.Name() == "" || c.store.Name() != again.Name() {
			c.failf("Name() = %q and then %q, want the same name", c.store.Name(), again.Name())
		}
		if c.store.Limits() != again.Limits() {
			c.failf("Limits() = %+v and then %+v", c.store.Limits(), again.Limits())
		}
	}},
	{"limits/Forgets requires HighWater", "the store would never vote again after a restart", func(c *checker) {
		if !c.store.Limits().Forgets {
			c.skip("Limits.Forgets is false")
		}
		if _, ok := quorum.As[quorum.HighWater](c.store); !ok {
			c.failf("Limits.Forgets is true, but the store does not implement HighWater")
		}
	}},
	{"limits/MinTTL is accepted", "the store would reject a TTL that its Limits allow", func(c *checker) {
		c.needLeaf() // a nested set would have to be fast enough as well
		shortest := max(c.store.Limits().MinTTL, time.Millisecond)
		c.acquire(owner(), withTTL(shortest))
	}},
	{"request/zero TTL does not disable expiry", "a server could interpret a zero TTL as no expiry", func(c *checker) {
		for _, ttl := range []time.Duration{0, -time.Second} {
			if _, err := c.tryAcquire(owner(), withTTL(ttl)); err == nil {
				c.awaitExpiry()
			}
			c.free()
		}
	}},
	{"request/another set is a mismatch", "clients with different store configurations would not exclude each other", func(c *checker) {
		a := owner()
		g := c.acquire(a)
		_, err := c.tryAcquire(owner(), set(c.set+1), key(c.key+" other"))
		if !errors.Is(err, quorum.ErrMismatch) {
			c.failf("Acquire by a client of another set = %v, want ErrMismatch", err)
		}
		if _, err = c.tryExtend(a, set(c.set+1)); !errors.Is(err, quorum.ErrMismatch) {
			c.failf("Extend by a client of another set = %v, want ErrMismatch", err)
		}
		if errors.Is(err, quorum.ErrHeld) || errors.Is(err, quorum.ErrNotHeld) {
			c.failf("a mismatch = %v, want an error other than ErrHeld and ErrNotHeld", err)
		}
		c.equal("the holder's token", c.extend(a).Token, g.Token)
		c.needLeaf() // a new member of a nested set enrolls in the set of its first request
		c.free(key(c.key + " other"))
	}},
	{"request/label may be any text", "an unusual label would corrupt the stored lock", func(c *checker) {
		for i, l := range []string{"", strings.Repeat("x", 256), "a\"b'c\\d\n\t{}%s", "\U0001F512 é"} {
			k := key(c.key + string(rune('a'+i)))
			c.acquire(owner(), k, label(l))
			if r := c.contended(owner(), k); r.Label != l {
				c.failf("the holder's label = %q, want %q", r.Label, l)
			}
		}
	}},
	{"request/owner ID may be any bytes", "an owner ID would be truncated or treated as text", func(c *checker) {
		for i, id := range []quorum.OwnerID{{}, {0, 1}, {255, 0, 255}, {'{', '}', '\'', '"', '\\', '\n'}} {
			o, k := quorum.Owner{ID: id, Attempt: 1}, key(c.key+string(rune('a'+i)))
			c.acquire(o, k)
			near := o
			near.ID[15] ^= 1
			c.contended(near, k)
			c.notHeld(near, k)
			c.release(o, k)
		}
	}},
	{"context/canceled call has no effect", "a canceled call would leave a vote behind", func(c *checker) {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		c.expectNoEffect(ctx, context.Canceled)
	}},
	{"context/expired call has no effect", "a call past its deadline would leave a vote behind", func(c *checker) {
		ctx, cancel := context.WithDeadline(context.Background(), time.Now().Add(-time.Second))
		defer cancel()
		c.expectNoEffect(ctx, context.DeadlineExceeded)
	}},
	{"context/vote outlives the context", "canceling the request's context would release the vote", func(c *checker) {
		a := owner()
		ctx, cancel := context.WithCancel(context.Background())
		g, err := c.store.Acquire(ctx, c.request(a))
		cancel()
		c.granted("Acquire", a, g, err)
		c.contended(owner())
		c.extend(a)
	}},
	{"secret/errors hide the owner ID", "anyone who can read the logs could release the lock", func(c *checker) {
		a, b := owner(), owner()
		c.acquire(a)
		_, held := c.tryAcquire(b)
		_, lost := c.tryExtend(b)
		_, mismatch := c.tryExtend(a, set(c.set+1))
		_, reach := c.tryExtend(a, floor(1<<53-1))
		_, old := c.tryAcquire(at(a, 0))
		_, invalid := c.tryAcquire(b, key(""))
		none := c.tryRelease(b)
		for _, err := range []error{held, lost, mismatch, reach, old, invalid, none} {
			c.hides(a, err)
			c.hides(b, err)
			if rejection, ok := errors.AsType[*quorum.RefusedError](err); ok {
				c.hides(a, *rejection)
				c.hides(b, *rejection)
			}
		}
	}},
}

// expectNoEffect checks that no method has an effect if its context is done.
func (c *checker) expectNoEffect(ctx context.Context, cause error) {
	a, b := owner(), owner()
	g := c.acquire(a)
	_, acquired := c.store.Acquire(ctx, c.request(b, key(c.key+" other")))
	_, extended := c.store.Extend(ctx, c.request(a, floor(g.Token+1000)))
	released := c.store.Release(ctx, c.request(a))
	for verb, err := range map[string]error{"Acquire": acquired, "Extend": extended, "Release": released} {
		if !errors.Is(err, cause) {
			c.failf("%s = %v, want an error that matches %v", verb, err, cause)
		}
		if errors.Is(err, quorum.ErrHeld) || errors.Is(err, quorum.ErrNotHeld) {
			c.failf("%s = %v, want an error other than ErrHeld and ErrNotHeld", verb, err)
		}
	}
	c.free(key(c.key + " other"))
	c.equal("the holder's token", c.extend(a).Token, g.Token)
}

var keyChecks = []check{
	{"key/similar keys are distinct", "two keys that differ slightly would be the same lock", func(c *checker) {
		c.distinct("Job", "job", "job ", " job", "job\t", "j\u00f6b", "jo\u0308b", "a/b", "a-b", "a_b", "a%2Fb", "a:b", "a.b", "a", "a/", "/a")
	}},
	{"key/special characters are literal", "the server's own syntax would merge or split keys", func(c *checker) {
		c.distinct("{a}b", "a{b}c", "a{}b", "a{b", "}a{", "{a}", "a", "{{a}}", "../../tmp/x", "/etc/x", "a/../b", "b", ".", "..", "*", "?", "[a]", "%", "_", "'", "\"", "\\", "a\nb", "$", ";", "-- ")
	}},
	{"key/Unicode is preserved", "a non-ASCII key would be truncated or normalized", func(c *checker) {
		c.distinct("\U0001F512", "\U0001F513", "Straße", "STRASSE", "ſ", "s", "\ufeffs", "\u200bs", "漢字", "漢", "\U0010FFFF", "\u0001")
	}},
	{"key/keys with equal checksums are distinct", "keys that are reduced to a short hash would collide", func(c *checker) {
		// Each pair has the same CRC-32.
		c.distinct("plumless", "buckeroo", "codding", "gnu")
	}},
	{"key/keys with a long common prefix are distinct", "truncated keys would collide", func(c *checker) {
		long := strings.Repeat("x", c.longest()-12)
		c.distinct(long, long+"a", long+"b", long+"aaaaaaaaaaaa", long+"aaaaaaaaaaab")
	}},
	{"key/maximum length is accepted", "a key of the maximum length would be truncated or rejected", func(c *checker) {
		n := c.longest()
		for _, k := range []string{strings.Repeat("k", n), strings.Repeat("é", n/2), strings.Repeat("/", n), strings.Repeat("{", n)} {
			c.acquire(owner(), key(k))
			c.contended(owner(), key(k))
		}
	}},
	{"key/all lengths are accepted", "a key that exceeds a column or path limit would be truncated or rejected", func(c *checker) {
		for _, n := range []int{1, 2, 63, 64, 65, 127, 128, 129, 200, 255, 256, 257, 400, 511, 512} {
			if n <= c.longest() {
				k := strings.Repeat("n", n)
				c.acquire(owner(), key(k))
				c.contended(owner(), key(k))
			}
		}
	}},
	{"key/empty key is rejected", "a caller's bug would go unnoticed", func(c *checker) { c.invalid("") }},
	{"key/overlong key is rejected", "the key would be truncated", func(c *checker) {
		c.invalid(strings.Repeat("k", c.longest()+1))
		c.invalid(strings.Repeat("k", 4096))
	}},
	{"key/NUL is rejected", "a server could truncate the key at the NUL", func(c *checker) {
		c.invalid("a\x00b")
		c.invalid("\x00")
		c.invalid("a\x00")
	}},
	{"key/invalid UTF-8 is rejected", "two clients could encode the key differently", func(c *checker) {
		c.invalid("a\xffb")
		c.invalid("\xc3")
		c.invalid("\xed\xa0\x80")
	}},
}

// longest returns the length of the longest key that the store accepts.
func (c *checker) longest() int {
	if n := c.store.Limits().MaxKey; n > 0 {
		return n
	}
	return 512
}

// distinct checks that all the keys can be held simultaneously.
func (c *checker) distinct(names ...string) {
	for i, name := range names {
		if len(name) > c.longest() {
			continue
		}
		if _, err := c.tryAcquire(owner(), key(name)); err != nil {
			c.failf("%q = %v while only %s are held", short(name), err, quoted(names[:i]))
			continue
		}
		c.contended(owner(), key(name))
	}
}

// invalid checks that every method rejects the key without sending a request.
func (c *checker) invalid(name string) {
	o := owner()
	_, acquired := c.tryAcquire(o, key(name))
	_, extended := c.tryExtend(o, key(name))
	released := c.tryRelease(o, key(name))
	for verb, err := range map[string]error{"Acquire": acquired, "Extend": extended, "Release": released} {
		if !errors.Is(err, quorum.ErrInvalidKey) {
			c.failf("%s of %q = %v, want ErrInvalidKey", verb, short(name), err)
			continue
		}
		if outcome := quorum.OutcomeOf(err); outcome != quorum.OutcomeUndelivered {
			c.failf("%s of %q counts as %s, want undelivered: wrap the error with quorum.Undelivered", verb, short(name), outcome)
		}
	}
}

// short shortens a key for a message.
func short(name string) string {
	if len(name) <= 40 {
		return name
	}
	return fmt.Sprintf("%s… (%d bytes)", name[:32], len(name))
}

func quoted(names []string) string {
	texts := make([]string, len(names))
	for i, n := range names {
		texts[i] = fmt.Sprintf("%q", short(n))
	}
	return strings.Join(texts, ", ")
}
