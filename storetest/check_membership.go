package storetest

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
)

// serves checks that the store serves exactly these sets.
func (c *checker) serves(want ...quorum.Fingerprint) {
	// Use another set's fingerprint, because the client that changes membership may belong to neither set.
	got, err := c.need[quorum.Membership]().Serves(c.context(), c.request(quorum.Owner{}, set(c.set+99)))
	if err != nil {
		c.fatalf("Serves = %v", err)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		c.failf("Serves = %v, want %v", got, want)
	}
}

type sets = []quorum.Fingerprint

func (c *checker) tryServe(from, to sets) error {
	return c.need[quorum.Membership]().Serve(c.context(), c.request(quorum.Owner{}), from, to)
}

func (c *checker) serve(from, to sets) {
	if err := c.tryServe(from, to); err != nil {
		c.fatalf("Serve(%v, %v) = %v", from, to, err)
	}
}

// expectMismatch checks that clients of the set are rejected.
func (c *checker) expectMismatch(f quorum.Fingerprint) {
	if _, err := c.tryAcquire(owner(), set(f), key(c.key+" strange")); !errors.Is(err, quorum.ErrMismatch) {
		c.failf("Acquire by a client of set %v = %v, want ErrMismatch", f, err)
	}
}

var membershipChecks = []check{
	{"membership/a new store belongs to no set", "a new store would be indistinguishable from one in use", func(c *checker) {
		c.store = c.f.New(c.t)
		c.serves()
		c.prepare()
		c.serves(c.set)
	}},
	{"membership/a new store can be assigned a set", "a new store could not be added to a set", func(c *checker) {
		c.store = c.f.New(c.t)
		c.serve(nil, sets{c.set})
		c.serves(c.set)
		c.prepare()
		c.expectMismatch(c.set + 1)
	}},
	{"membership/clients of both sets exclude each other", "two owners would hold the same lock during a membership change", func(c *checker) {
		c.serve(sets{c.set}, sets{c.set, c.set + 1})
		c.serves(c.set, c.set+1)
		a, b := owner(), owner()
		token := c.acquire(a).Token
		c.contended(b, set(c.set+1))
		c.release(a)
		c.above("the token for the other set", c.acquire(b, set(c.set+1)).Token, token)
		c.contended(a)
		c.expectMismatch(c.set + 2)
	}},
	{"membership/the former set is a mismatch", "clients of the old and new sets would not exclude each other", func(c *checker) {
		a := owner()
		c.acquire(a)
		c.serve(sets{c.set}, sets{c.set + 1})
		c.serves(c.set + 1)
		c.expectMismatch(c.set)
		if _, err := c.tryExtend(a); !errors.Is(err, quorum.ErrMismatch) {
			c.failf("Extend by a client of the former set = %v, want ErrMismatch", err)
		}
		c.contended(owner(), set(c.set+1))
		c.release(a) // allowed, since it frees only its own vote
		c.acquire(owner(), set(c.set+1))
	}},
	{"membership/votes and tokens survive a change", "a membership change would release every lock", func(c *checker) {
		a := owner()
		token := c.acquire(a).Token
		c.serve(sets{c.set}, sets{c.set + 1})
		c.equal("the vote's token", c.extend(a, set(c.set+1)).Token, token)
		c.release(a, set(c.set+1))
		c.above("the next token", c.acquire(owner(), set(c.set+1)).Token, token)
	}},
	{"membership/a change from another set is rejected", "a change that is meant for other stores would be applied", func(c *checker) {
		for _, from := range []sets{nil, {c.set + 1}, {c.set, c.set + 1}, {c.set + 1, c.set + 2}} {
			if err := c.tryServe(from, sets{c.set + 3}); !errors.Is(err, quorum.ErrMismatch) {
				c.failf("Serve(%v, %v) on a member of %v = %v, want ErrMismatch", from, c.set+3, c.set, err)
			}
		}
		c.serves(c.set)
		c.serve(sets{c.set}, sets{c.set, c.set + 1})
		for _, from := range []sets{nil, {c.set}, {c.set + 1}} {
			if err := c.tryServe(from, sets{c.set + 3}); !errors.Is(err, quorum.ErrMismatch) {
				c.failf("Serve(%v, %v) on a member of two sets = %v, want ErrMismatch", from, c.set+3, err)
			}
		}
		c.serves(c.set, c.set+1)
	}},
	{"membership/a change is idempotent", "a change could not be retried after a crash", func(c *checker) {
		c.serve(sets{c.set}, sets{c.set})
		c.serve(sets{c.set}, sets{c.set, c.set + 1})
		c.serve(sets{c.set}, sets{c.set + 1, c.set}) // the order does not matter
		c.serves(c.set, c.set+1)
		c.serve(sets{c.set + 1, c.set}, sets{c.set + 1})
		c.serve(sets{c.set + 7}, sets{c.set + 1})
		c.serves(c.set + 1)
	}},
	{"membership/a store belongs to one or two sets", "a store would accept sets that do not exclude each other", func(c *checker) {
		for _, to := range []sets{nil, {c.set, c.set + 1, c.set + 2}} {
			err := c.tryServe(sets{c.set}, to)
			c.fails("Serve of "+[]string{"no set", "", "", "three sets"}[len(to)], err)
			if errors.Is(err, quorum.ErrMismatch) {
				c.failf("Serve(%v) = %v, want an error other than ErrMismatch", to, err)
			}
		}
		c.serves(c.set)
	}},
	{"membership/a quarantine survives a change", "a store that lost its data would vote after a membership change", func(c *checker) {
		q := c.startQuarantine()
		c.serve(sets{c.set}, sets{c.set, c.set + 1})
		c.quarantined(owner())
		c.quarantined(owner(), set(c.set+1))
		if again := c.step().Quarantine; again != q {
			c.failf("the quarantine ID changed from %q to %q", q, again)
		}
	}},
	{"membership/expired call has no effect", "a change would be applied after its caller gave up", func(c *checker) {
		ctx, cancel := context.WithDeadline(context.Background(), time.Unix(1, 0))
		defer cancel()
		if err := c.need[quorum.Membership]().Serve(ctx, c.request(quorum.Owner{}), sets{c.set}, sets{c.set + 1}); err == nil {
			c.failf("Serve with an expired context = nil, want an error")
		}
		c.serves(c.set)
	}},
}
