package lockvalue

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// This file decides which client copies values to a store that has lost them, so that not all clients repeat the work.
// One client holds a [claim] and renews it whenever it saves its progress, and the others wait. They take over if it
// expires, or if the claimant is a poor choice: for example, a client in another region needs 100 ms for each request,
// while a local one needs 1 ms.

// A client takes over a copy if the claimant's round trip exceeds slowFactor times its own plus slowMargin.
const slowFactor, slowMargin = 4, 20 * time.Millisecond

// copyClaim is one client's claim on a copy, or its attempt to get one.
type copyClaim struct {
	store   Store // its record contains the claim
	task    string
	id      string
	latency time.Duration // see claim.Latency
	since   time.Time     // see claim.Age
	held    bool
}

// yieldsTo reports whether this client must wait for another client's claim in r.
func (c *copyClaim) yieldsTo(r record) bool {
	other := r.Claims[c.task]
	muchFaster := slowFactor*c.latency+slowMargin < other.Latency
	// Without this rule, a series of short-lived clients that never release the claim could starve a long-lived one.
	muchOlder := time.Since(c.since) > core.ClaimPeriod && other.Age < core.ClaimPeriod/2
	return other.By != c.id && other.valid() && !muchFaster && !muchOlder
}

// put writes the claim and the given latency into r, unless this client must yield to another.
func (c *copyClaim) put(r *record, latency time.Duration) {
	c.held = !c.yieldsTo(*r)
	if c.held {
		r.setClaim(c.task, claim{By: c.id, Until: time.Now().Add(core.ClaimPeriod), Latency: latency, Age: time.Since(c.since)})
	}
}

// take acquires the claim, or returns a [claimedError] if another client has it. If the store cannot
// record the claim, the client proceeds as if it held it.
func (c *copyClaim) take(ctx context.Context) error {
	_, err := updateRecord(ctx, c.store, func(r *record) error {
		// The latency is left out until a batch has measured it, because a survey's single sample is unreliable.
		if c.put(r, 0); !c.held {
			return errClaimed
		}
		return nil
	})
	if errors.Is(err, errClaimed) {
		return claimedError{c}
	}
	c.held = true
	return nil
}

// release lets another client take over immediately. A finished copy needs no release.
func (c *copyClaim) release(ctx context.Context) {
	_, _ = updateRecord(ctx, c.store, func(r *record) error {
		if r.Claims[c.task].By != c.id {
			return errUnchanged
		}
		delete(r.Claims, c.task)
		return nil
	})
}

// awaitTurn waits until the store is complete or fails, or this client no longer has to yield. It returns
// false if ctx is done or abandon is closed first.
func (c *copyClaim) awaitTurn(ctx context.Context, abandon <-chan struct{}) bool {
	for since := time.Now(); ; {
		select {
		case <-time.After(core.ClaimPause(time.Since(since))):
		case <-abandon:
			return false
		case <-ctx.Done():
			return false
		}
		a, err := read(ctx, c.store, RecordKey)
		if err != nil || a.Complete || !c.yieldsTo(decodeRecord(a.Value)) {
			return true
		}
	}
}

// claimedError means that another client is making the same copy.
type claimedError struct{ claim *copyClaim }

func (claimedError) Error() string { return errClaimed.Error() }

// restoreInTurn is like restore, but waits while another client is making progress with the same copy.
// It returns errClaimed if ctx is done or abandon is closed during that wait.
func (s *Set) restoreInTurn(ctx context.Context, stop func() bool, abandon <-chan struct{}) error {
	since := time.Now()
	v := s.survey(ctx)
	for {
		var claimed claimedError
		if err := s.restore(ctx, v, stop, since); !errors.As(err, &claimed) {
			return err
		}
		if mayProceed := claimed.claim.awaitTurn(ctx, abandon); !mayProceed {
			return errClaimed
		}
		// A client waits only for a copy that needs none of the stores that have failed in v. They may hang, so
		// they are queried again only if a source has failed too.
		sources := v.filter(v.complete)
		s.refresh(ctx, v)
		if slices.ContainsFunc(sources, func(i int) bool { return !v.complete(i) }) {
			v = s.survey(ctx)
		}
	}
}

// runClaimed calls run, and releases the claim if the copy is unfinished.
func (r *restoration) runClaimed(ctx context.Context, stop func() bool, since time.Time) error {
	v := r.states
	// Choose by name, because clients may order the stores differently but must use the same record.
	r.claimAt = slices.MinFunc(r.targets, func(i, j int) int { return strings.Compare(r.Stores[i].Name(), r.Stores[j].Name()) })
	r.claim = &copyClaim{store: r.Stores[r.claimAt], task: r.task(), id: r.clientID(), since: since}
	for _, i := range v.filter(v.responded) {
		r.claim.latency = max(r.claim.latency, v[i].roundTrip)
	}
	err := r.run(ctx, stop)
	if err == nil {
		return nil
	}
	if r.claim.held && v.responded(r.claimAt) {
		r.claim.release(ctx)
	}
	return r.explain(err, v)
}

// task identifies the copy by its targets and their epochs.
func (r *restoration) task() string {
	var targets []string
	for _, i := range r.targets {
		targets = append(targets, digest(r.Stores[i].Name(), r.states[i].Base))
	}
	slices.Sort(targets)
	return digest(targets)
}
