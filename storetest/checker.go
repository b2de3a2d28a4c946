package storetest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/fnv"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// callTimeout is the timeout of each call, and of each wait beyond the TTL of a vote.
const callTimeout = time.Minute

// checker is the environment of a check: a new store, a key, and methods that fail the check on an
// unexpected response.
type checker struct {
	*result
	t      *testing.T // for the Factory's functions only; checks report to result
	f      Factory
	store  quorum.Store
	key    string
	set    quorum.Fingerprint
	maxTTL time.Duration
	ttl    time.Duration // of votes that must not expire during the check
	short  time.Duration // of votes that must expire during the check
	// tokens holds the tokens granted so far. Like a lease, Extend uses its owner's token as the
	// floor, unless the check sets another.
	tokens map[held]int64
	// composite is true if the store is a nested set, whose grants contain its members' votes.
	composite  bool
	asyncCalls *atomic.Uint32 // number of calls to an asynchronous store
}

// held identifies the vote of an owner's attempt on a key.
type held struct {
	key   string
	owner quorum.Owner
}

func newChecker(t *testing.T, f Factory, name string, short time.Duration, r *result) *checker {
	c := &checker{result: r, t: t, f: f, store: f.New(t), maxTTL: time.Minute, tokens: map[held]int64{}, asyncCalls: new(atomic.Uint32)}
	r.last = time.Now()
	limits := c.store.Limits()
	c.key = "storetest " + name
	sum := fnv.New64a()
	sum.Write([]byte(c.key))
	c.set = quorum.Fingerprint(sum.Sum64())
	c.short = short
	if f.Advance != nil {
		c.short = 5 * time.Second // the clock is manual, so this costs no time and a slow machine cannot exceed it
	}
	c.short = roundUp(max(limits.MinTTL, c.short), limits.Grain)
	c.ttl = roundUp(max(30*time.Second, 2*limits.MinTTL, 8*short), limits.Grain)
	c.maxTTL = max(c.maxTTL, c.ttl)
	if f.Advance == nil && strings.HasPrefix(name, "recovery/") {
		c.maxTTL = roundUp(max(3*time.Second, c.short), limits.Grain)
		c.ttl = c.maxTTL
	}
	c.prepare()
	return c
}

// prepare prepares the store. It ends the initial quarantine, enrolls the store in the set, and
// detects whether it is a nested set.
func (c *checker) prepare() {
	if _, ok := quorum.As[quorum.HighWater](c.store); ok {
		if q := c.step().Quarantine; q != "" {
			c.raise(quorum.Raise{Quarantine: q, Fresh: true})
		}
	}
	o, first := owner(), key("storetest")
	c.acquire(o, first)
	c.release(o, first)
}

// request returns a request for o with mods applied.
func (c *checker) request(o quorum.Owner, mods ...mod) quorum.Request {
	r := quorum.Request{
		Key: c.key, Owner: o, TTL: c.ttl, Limit: callTimeout / 2,
		MaxTTL: c.maxTTL, Set: c.set, Label: "storetest",
	}
	all(mods...)(&r)
	return r
}

// acquire checks that an Acquire is granted.
func (c *checker) acquire(o quorum.Owner, mods ...mod) quorum.Grant {
	g, err := c.tryAcquire(o, mods...)
	return c.granted("Acquire", o, g, err, mods...)
}

// extend checks that an Extend is granted.
func (c *checker) extend(o quorum.Owner, mods ...mod) quorum.Grant {
	g, err := c.tryExtend(o, mods...)
	return c.granted("Extend", o, g, err, mods...)
}

// granted checks the invariants of every grant.
func (c *checker) granted(verb string, o quorum.Owner, g quorum.Grant, err error, mods ...mod) quorum.Grant {
	r := c.request(o, mods...)
	if err != nil {
		c.fatalf("%s of %q by attempt %d (%s, %s) = %v, want a grant", verb, r.Key, o.Attempt, r.Kind, r.Mode, err)
	}
	if g.TTL < r.TTL {
		c.failf("%s granted a TTL of %v, want at least the requested %v", verb, g.TTL, r.TTL)
	}
	if g.Token < 1 || g.Token >= 1<<53 {
		c.failf("%s returned token %d, want a value in [1, 2^53)", verb, g.Token)
	}
	c.tokens[held{r.Key, o}] = g.Token
	c.composite = c.composite || g.Votes != nil
	return g
}

// release checks that a Release finds something to release.
func (c *checker) release(o quorum.Owner, mods ...mod) {
	if err := c.tryRelease(o, mods...); err != nil {
		c.fatalf("Release by attempt %d = %v, want nil because it holds the key", o.Attempt, err)
	}
}

// releasesNothing checks that a Release, which what describes, finds no vote of the owner.
func (c *checker) releasesNothing(what string, o quorum.Owner) {
	if err := c.tryRelease(o); !errors.Is(err, quorum.ErrNotHeld) {
		c.failf("%s = %v, want ErrNotHeld", what, err)
	}
}

// contended checks that a request is rejected because of another owner.
func (c *checker) contended(o quorum.Owner, mods ...mod) *quorum.RefusedError {
	g, err := c.tryAcquire(o, mods...)
	r := c.refused("Acquire", g, err)
	if !errors.Is(err, quorum.ErrHeld) {
		c.failf("Acquire of a held key = %v (%v), want a rejection that matches ErrHeld", err, r.Outcome)
	}
	return r
}

// notHeld checks that a request is rejected because the owner has no vote.
func (c *checker) notHeld(o quorum.Owner, mods ...mod) {
	if g, err := c.tryExtend(o, mods...); !errors.Is(err, quorum.ErrNotHeld) {
		c.failf("Extend by attempt %d, which has no vote, returned token %d and error %v; want ErrNotHeld", o.Attempt, g.Token, err)
	}
}

// denied checks that a request is definitely rejected.
func (c *checker) denied(o quorum.Owner, mods ...mod) *quorum.RefusedError {
	g, err := c.tryAcquire(o, mods...)
	return c.refused("Acquire", g, err)
}

// refused checks that err is a definite rejection, with any outcome.
func (c *checker) refused(verb string, g quorum.Grant, err error) *quorum.RefusedError {
	if err == nil {
		c.fatalf("%s was granted token %d, want a rejection", verb, g.Token)
	}
	var rejection *quorum.RefusedError
	if !errors.As(err, &rejection) {
		c.fatalf("%s = %v (%T), want a *RefusedError: any other error counts as an unknown outcome", verb, err, err)
	}
	return rejection
}

// fails checks that an error is neither contention nor a lost vote.
func (c *checker) fails(what string, err error) {
	switch {
	case err == nil:
		c.fatalf("%s succeeded, want an error", what)
	case errors.Is(err, quorum.ErrHeld), errors.Is(err, quorum.ErrNotHeld):
		c.failf("%s = %v, want an error other than ErrHeld and ErrNotHeld", what, err)
	}
}

// free checks that a new owner can acquire the key, and releases it again.
func (c *checker) free(mods ...mod) {
	o := owner()
	c.acquire(o, mods...)
	c.release(o, mods...)
}

// awaitExpiry waits until votes of the short TTL have expired.
func (c *checker) awaitExpiry() { c.pass(c.short) }

// pass waits for d to elapse on the store's clock. Without Factory.Advance it locks another key
// for d and waits for that vote to expire, so it need not know how late the store expires votes.
func (c *checker) pass(d time.Duration) {
	if c.f.Advance != nil {
		c.f.Advance(d + c.store.Limits().Grain + time.Millisecond)
		return
	}
	witness := key(c.key + " witness " + rand.Text())
	c.acquire(owner(), witness, withTTL(d))
	c.await("a vote of "+d.String()+" to expire", 3*d+callTimeout, func() bool {
		o := owner()
		if _, err := c.tryAcquire(o, witness, withTTL(c.short)); err != nil {
			return false
		}
		_ = c.tryRelease(o, witness)
		return true
	})
	time.Sleep(c.f.ExpirySkew)
}

// await polls until done returns true.
func (c *checker) await(what string, limit time.Duration, done func() bool) {
	for end := time.Now().Add(limit); ; time.Sleep(10 * time.Millisecond) {
		if done() {
			return
		}
		if time.Now().After(end) {
			c.fatalf("timed out after %v waiting for %s", limit, what)
		}
	}
}

func (c *checker) fatalf(format string, args ...any) {
	c.failf(format, args...)
	panic(stop{})
}

// skip ends a check that does not apply to the store.
func (c *checker) skip(reason string) {
	c.skipped = reason
	panic(stop{})
}

// need returns the store's optional interface I, or skips the check if the store lacks it.
func (c *checker) need[I any]() I {
	i, ok := quorum.As[I](c.store)
	if !ok {
		c.skip("the store does not implement " + reflect.TypeFor[I]().Name())
	}
	return i
}

// needLeaf skips the check for nested sets, whose responses may differ.
func (c *checker) needLeaf() {
	if c.composite {
		c.skip("the store is a nested set")
	}
}

func (c *checker) needShares() {
	if !c.store.Limits().Shares {
		c.skip("Limits.Shares is false")
	}
}

// equal checks that two tokens are equal.
func (c *checker) equal(what string, got, want int64) {
	if got != want {
		c.failf("%s = %d, want %d", what, got, want)
	}
}

// above checks that got > than.
func (c *checker) above(what string, got, than int64) {
	if got <= than {
		c.failf("%s = %d, want more than %d", what, got, than)
	}
}

// hides checks that none of the values reveals the owner's secret ID.
func (c *checker) hides(o quorum.Owner, values ...any) {
	for _, v := range values {
		for _, text := range []string{fmt.Sprint(v), fmt.Sprintf("%+v", v), fmt.Sprintf("%#v", v)} {
			if strings.Contains(strings.ToLower(text), o.Hex()) || strings.Contains(text, string(o.ID[:])) {
				c.failf("a value of type %T reveals the owner's secret ID", v)
				return
			}
		}
	}
}

// context returns the context for one call.
func (c *checker) context() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	c.t.Cleanup(cancel)
	return ctx
}

// tryAcquire, tryExtend and tryRelease make a call without checking the response.
func (c *checker) tryAcquire(o quorum.Owner, mods ...mod) (quorum.Grant, error) {
	return c.ask(c.store, quorum.VerbAcquire, c.request(o, mods...))
}

func (c *checker) tryExtend(o quorum.Owner, mods ...mod) (quorum.Grant, error) {
	r := c.request(o, mods...)
	r.Floor = c.tokens[held{r.Key, o}]
	all(mods...)(&r) // again, so that they can change the floor
	return c.ask(c.store, quorum.VerbExtend, r)
}

func (c *checker) tryRelease(o quorum.Owner, mods ...mod) error {
	_, err := c.ask(c.store, quorum.VerbRelease, c.request(o, mods...))
	return err
}

// ask makes a call. Every second call to an asynchronous store uses Begin.
func (c *checker) ask(s quorum.Store, v quorum.Verb, r quorum.Request) (quorum.Grant, error) {
	ctx, cancel := context.WithCancel(c.context())
	defer cancel() // a vote must outlive the context of its request
	defer c.noteCall()
	if async, ok := s.(quorum.Async); ok {
		if c.asyncCalls.Add(1)%2 == 1 {
			return begin(ctx, async, v, r)
		}
	}
	return ask(ctx, s, v, r)
}

func ask(ctx context.Context, s quorum.Store, v quorum.Verb, r quorum.Request) (quorum.Grant, error) {
	switch v {
	case quorum.VerbAcquire:
		return s.Acquire(ctx, r)
	case quorum.VerbExtend:
		return s.Extend(ctx, r)
	default:
		return quorum.Grant{}, s.Release(ctx, r)
	}
}

// begin makes a call with Begin and waits for it to complete.
func begin(ctx context.Context, s quorum.Async, v quorum.Verb, r quorum.Request) (g quorum.Grant, err error) {
	done := make(chan struct{})
	begun := s.Begin(quorum.NewCall(ctx, v, r, func(response quorum.Grant, why error) {
		g, err = response, why
		close(done)
	}))
	if !begun {
		return ask(ctx, s, v, r)
	}
	select {
	case <-done:
		return g, err
	case <-ctx.Done():
		return quorum.Grant{}, fmt.Errorf("Begin accepted a call but never ended it: %w", ctx.Err())
	}
}

// owner returns a new owner with attempt 1.
func owner() quorum.Owner {
	o := quorum.Owner{Attempt: 1}
	_, _ = rand.Read(o.ID[:])
	return o
}

// at returns attempt n of o.
func at(o quorum.Owner, n uint32) quorum.Owner {
	o.Attempt = n
	return o
}

// A mod changes one field of a request.
type mod func(*quorum.Request)

func floor(n int64) mod            { return func(r *quorum.Request) { r.Floor = n } }
func withTTL(d time.Duration) mod  { return func(r *quorum.Request) { r.TTL = d } }
func kind(k quorum.Kind) mod       { return func(r *quorum.Request) { r.Kind = k } }
func key(k string) mod             { return func(r *quorum.Request) { r.Key = k } }
func label(l string) mod           { return func(r *quorum.Request) { r.Label = l } }
func set(f quorum.Fingerprint) mod { return func(r *quorum.Request) { r.Set = f } }
func shared(r *quorum.Request)     { r.Mode = quorum.ModeShared }
func entomb(r *quorum.Request)     { r.Entomb = true }
func repairing(token int64) mod    { return all(kind(quorum.KindRepair), floor(token)) }
func converting(m quorum.Mode) mod { return all(kind(quorum.KindConvert), mode(m)) }
func mode(m quorum.Mode) mod       { return func(r *quorum.Request) { r.Mode = m } }
func all(mods ...mod) mod {
	return func(r *quorum.Request) {
		for _, m := range mods {
			m(r)
		}
	}
}
