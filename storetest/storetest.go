package storetest

import (
	"fmt"
	"math"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// Factory gives the suite access to a store. Only New is required.
type Factory struct {
	// New returns an empty store for exclusive use, always with the same name. It is called for
	// each check, and again if the check is retried on a slow machine. If the store starts in
	// quarantine, the suite initializes it.
	New func(t *testing.T) quorum.Store
	// Second connects another client to the server of the first store.
	Second func(t *testing.T, first quorum.Store) quorum.Store
	// Advance moves the clock of the store that New returned last. Without it, the suite
	// waits in real time.
	Advance func(d time.Duration)
	// ExpirySkew is how long a vote may outlast a later one with the same TTL, as it can if the
	// server's clock is coarse. Without Advance, the suite waits that much longer for an expiry.
	ExpirySkew time.Duration
	// Restart makes the store lose its votes and counters, as a server crash might. It is called
	// only if Forgets is set in the store's Limits.
	Restart func(t *testing.T, s quorum.Store)
	// Parallel runs the checks in parallel. The stores that New returns must then be
	// independent, and Advance must be nil.
	Parallel bool
	// Seed reproduces the random requests of a failed run. If it is 0, the variable QUORUM_SEED
	// supplies the seed, and without that a random seed is used.
	Seed uint64
}

// Run runs the conformance suite on the stores of f, with each check as a subtest of t. It skips,
// with a reason, the checks of optional features that the store's Limits exclude or that f does
// not provide.
//
// The suite does not cover a server that is killed, fails over or runs out of memory. Test those
// cases against a real server.
//
// # Queue specification
//
// A store that sets Queues in its [quorum.Limits] must follow the rules below, which implement
// Maekawa's quorum mutual exclusion (1985) with priorities. Package memstore is the reference
// implementation.
//
// A turn is the exclusive right to be granted next. It is not a vote, which the waiter must still
// request. A queue can only prevent grants.
//
// An entry consists of an owner, a mode, a ticket, an expiry, a claim (the length of a turn) and
// the end of its current turn, if any. Each owner ID has at most one entry. It expires when the
// Keep of its last [quorum.Request] has elapsed, which is at most one minute. Entries are ordered
// by ticket and then by owner ID.
//
// The front of the queue is the set of entries that could be granted now: a writer at the head if
// the key is free, or the readers before the first writer if no writer holds the key. During a
// quarantine the front is empty.
//
// Every request updates the queue as follows, before it decides on a waiter and again when it
// finishes:
//
//  1. Remove expired votes and entries. Shorten any expiry that is later than a request
//     could have set, which happens when the clock moves backward.
//  2. If the requester's entry is at the front, restart its turn and report that in the
//     response.
//  3. Give a turn to every other front entry that has none, and send it [quorum.WakeTurn].
//     Remove entries whose turn has expired, and recompute the front. A removed waiter
//     rejoins with its old ticket.
//  4. Revoke the turns of entries behind the front, so that an older waiter that arrives
//     late displaces a newer one.
//  5. If a turn was given, send [quorum.WakeNext] to the first entry behind the front,
//     unless it is the requester's.
//
// The first matching rule determines the response to an Acquire of [quorum.KindNew]:
//
//   - The same attempt has a vote: extend and grant it.
//   - A later attempt has a vote or an entry, or a tombstone covers this one: contended.
//   - WaitNone and WaitWatch: granted, unless another owner holds the key or has an entry,
//     in which case it is contended with a new ticket.
//   - WaitTake: release any vote of an earlier attempt, insert the entry and update the
//     queue. It is granted at the front, and otherwise contended with a ticket and a rank.
//   - WaitQueue: like WaitTake, but never granted. At the front it is ready, with the counter.
//
// Repair, convert and force requests bypass the queue. A grant removes the owner's entry. Release
// removes the votes and entries of its attempts, and reports not held only if there were none. In
// addition:
//
//   - A ticket of 0 requests one: that of the owner's entry if it exists, and otherwise a new
//     one. Any other ticket replaces the entry's. A Keep above one minute, a claim above the
//     TTL and negative values are errors, never contention.
//   - A new ticket is the store's clock or the last entry's ticket plus one, whichever is higher.
//   - Ready responses and WakeTurn carry the key's counter, or the initial counter of a new key.
//   - A rejection is clean only if the owner has neither a vote nor an entry in the store.
//   - [quorum.WakeChanged] is sent after a takeover, and when a vote ends or the last entry
//     is released and no waiters remain. A store may send it more often.
//   - A server that knows its subscribers may drop a front entry whose owner is not
//     subscribed, instead of giving it a turn.
//   - A store that sets Lingers delays a WaitTake whose owner has an entry without a turn, until the
//     turn comes or the request's Linger has elapsed. The request has no effect before then.
//   - Notifications identify owners by digest, because an ID suffices to release a lock.
func Run(t *testing.T, f Factory) {
	t.Helper()
	if f.Parallel && f.Advance != nil {
		t.Fatal("storetest: Factory.Parallel cannot be combined with Advance, because the checks would share one clock")
	}
	for _, c := range checks() {
		t.Run(c.name, func(t *testing.T) {
			if f.Parallel {
				t.Parallel()
			}
			r := c.examine(t, f)
			for _, failure := range r.failures {
				t.Error(failure)
			}
			switch {
			case len(r.failures) > 0:
				t.Logf("why it matters: %s", c.why)
			case r.skipped != "":
				t.Skip(r.skipped)
			}
		})
	}
}

// check tests one rule of the contract.
type check struct {
	name string
	why  string // what goes wrong if the rule is broken, in one line
	run  func(c *checker)
}

// requiring makes each check of a group call need first, which skips it if the store lacks a feature.
func requiring(need func(*checker), group []check) []check {
	for i, original := range group {
		group[i].run = func(c *checker) {
			need(c)
			original.run(c)
		}
	}
	return group
}

// checks lists the whole suite, in the order of the contract.
func checks() []check {
	return slices.Concat(
		acquireChecks, attemptChecks, extendChecks, releaseChecks, tokenChecks, repairChecks,
		unsharedChecks, sharedChecks, convertChecks, forceChecks, expiryChecks, keyChecks, requestChecks,
		concurrentChecks, mixedChecks, inspectChecks, listChecks, valueChecks, quarantineChecks, recoveryChecks, membershipChecks, clientChecks, modelChecks,
		queueChecks, watchChecks, lingerChecks, queueModelChecks, ceilingChecks,
	)
}

// result collects the failures of a check. They are not reported directly, so that the suite's own
// tests can verify that a broken store fails.
type result struct {
	failures []string
	skipped  string

	mu      sync.Mutex
	last    time.Time     // when the last call to the store returned
	slowest time.Duration // the longest interval between two such returns
}

// noteCall records that a call to the store has returned.
func (r *result) noteCall() {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.slowest, r.last = max(r.slowest, now.Sub(r.last)), now
}

// stop is the panic that ends a check early. examine recovers it.
type stop struct{}

// examine runs a check on a new store. Without [Factory.Advance], votes that must expire have a
// short real TTL, within which a loaded machine may not complete even one call. A check that fails
// on such a machine is retried with longer TTLs.
func (c check) examine(t *testing.T, f Factory) *result {
	for short := 250 * time.Millisecond; ; short *= 8 {
		r := c.try(t, f, short)
		mayBeDueToLoad := f.Advance == nil && r.slowest >= short/4
		if len(r.failures) == 0 || !mayBeDueToLoad || short > 10*time.Second {
			return r
		}
	}
}

// try runs a check once. In real time, short is the TTL of votes that must expire.
func (c check) try(t *testing.T, f Factory, short time.Duration) (r *result) {
	r = &result{}
	defer func() {
		switch p := recover(); p.(type) {
		case nil, stop:
		default:
			stack := make([]byte, 4096)
			r.failures = append(r.failures, fmt.Sprintf("panic: %v\n%s", p, stack[:runtime.Stack(stack, false)]))
		}
	}()
	c.run(newChecker(t, f, c.name, short, r))
	return r
}

// failf records a failure at the calling line of the check.
func (r *result) failf(format string, args ...any) {
	where := "?"
	for skip := 1; skip < 12; skip++ {
		_, file, line, ok := runtime.Caller(skip)
		if !ok {
			break
		}
		// Skip the frames of helpers, to find the line of the check.
		if base := filepath.Base(file); base != "checker.go" && base != "storetest.go" && base != "check_model.go" {
			where = fmt.Sprintf("%s:%d", base, line)
			break
		}
	}
	r.failures = append(r.failures, where+": "+fmt.Sprintf(format, args...))
}

// roundUp returns the first multiple of grain that is at least d.
func roundUp(d, grain time.Duration) time.Duration {
	if grain <= 0 || d > math.MaxInt64-grain {
		return d
	}
	return (d + grain - 1) / grain * grain
}
