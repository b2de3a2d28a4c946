package storetest

import (
	"time"

	"github.com/quorumlock/quorum"
)

const (
	briefLinger = 20 * time.Millisecond
	// longLinger is for requests that must not wait for all of it. It is shorter than the default read
	// timeout of common clients, which a store may have to respect.
	longLinger = time.Second
	// lingerTries is how often a check repeats a step that a stalled machine can make fail.
	lingerTries = 5
)

func linger(d time.Duration) mod { return func(r *quorum.Request) { r.Linger = d } }

func (c *checker) needLingers() {
	if !c.store.Limits().Lingers {
		c.skip("Limits.Lingers is false")
	}
	if !c.store.Limits().Queues {
		c.fatalf("Limits.Lingers = true, but Limits.Queues = false")
	}
}

// atLeastOnce fails the check unless step returns true in one of several tries.
func (c *checker) atLeastOnce(failure string, step func() bool) {
	for range lingerTries {
		if step() {
			return
		}
	}
	c.failf("in each of %d tries, %s", lingerTries, failure)
}

// lingerThroughRelease releases the key while a waiter's request lingers, and reports whether the release
// ended the delay with a grant. The key is free afterwards.
func (c *checker) lingerThroughRelease() bool {
	holder, waiter := owner(), owner()
	previous := c.acquire(holder).Token
	c.expectQueued(waiter, behind, 1, 0, c.take(1))
	var g quorum.Grant
	var err error
	sent, ended := time.Now(), make(chan struct{})
	go func() { // ends with the call
		defer close(ended)
		g, err = c.tryAcquire(waiter, c.take(1), linger(longLinger))
	}()
	time.Sleep(briefLinger) // lets the request arrive first
	releaseErr := c.tryRelease(holder)
	<-ended
	early := time.Since(sent) < longLinger
	if releaseErr != nil {
		c.fatalf("Release during a lingering request = %v, want nil", releaseErr)
	}
	if err != nil {
		c.refused("a lingering Acquire", g, err)
		c.release(waiter)
		return false
	}
	c.above("the token of a lingering request", c.granted("a lingering Acquire", waiter, g, nil).Token, previous)
	c.contended(owner())
	c.release(waiter)
	return early
}

var lingerChecks = requiring((*checker).needLingers, []check{
	{"linger/a release ends the delay with a grant", "a handover would take longer than without Linger", func(c *checker) {
		c.watch() // a store may drop a waiter that is not subscribed
		c.atLeastOnce("the request was rejected before the release, or waited for all of Linger", c.lingerThroughRelease)
	}},
	{"linger/without a turn the request is rejected as usual", "a waiter would hang, overtake another or lose its place", func(c *checker) {
		c.watch()
		holder, first, second := owner(), owner(), owner()
		c.acquire(holder)
		c.expectQueued(first, behind, 1, 0, c.take(1))
		c.expectQueued(second, behind, 2, 1, c.take(2))
		c.expectQueued(first, behind, 1, 0, c.take(1), linger(briefLinger))
		c.release(holder)
		c.expectQueued(second, behind, 2, 1, c.take(2), linger(briefLinger))
		c.acquire(first, c.take(1))
	}},
	{"linger/an owner that has its turn does not wait", "a free lock would stay unused", func(c *checker) {
		c.watch()
		c.atLeastOnce("the request waited for all of Linger", func() bool {
			waiter := owner()
			c.expectQueued(waiter, ready, 1, 0, c.queue(1))
			sent := time.Now()
			c.acquire(waiter, c.take(1), linger(longLinger))
			early := time.Since(sent) < longLinger
			c.release(waiter)
			return early
		})
	}},
})
