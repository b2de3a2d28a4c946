package replica

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// claim tells other clients that one of them is doing a task of a store's recovery. It is only advice:
// concurrent recoveries are safe, and clients of earlier releases ignore claims and drop them.
type claim struct {
	By    string    `json:"by"`
	Until time.Time `json:"until"`
	// Latency is the claimant's best round trip to the store. Only a renewal sets it, so that a
	// short task never changes hands.
	Latency time.Duration `json:"latency,omitempty"`
}

const (
	claimPeriod  = 3 * time.Second
	claimRenewal = time.Second // the interval between renewals
	// claimSkew is how far a claimant's clock may be ahead. Beyond that, its claims are ignored,
	// because they could outlast a crash for any time.
	claimSkew = time.Second

	// A client takes over from a claimant whose round trip is this much longer than its own.
	slowFactor, slowMargin = 4, 20 * time.Millisecond
)

var (
	errClaimed   = errors.New("another client is recovering the store")
	errUnchanged = errors.New("the record needs no change")
)

func (c claim) valid() bool {
	left := time.Until(c.Until)
	return left > 0 && left <= claimPeriod+claimSkew
}

// claimant is one client's attempt to claim one task. It is not safe for concurrent use.
type claimant struct {
	store Store
	task  string
	id    string

	latency time.Duration // the best round trip so far, or 0
	heldAt  time.Time     // when hold last made sure of the claim, or zero
}

// newClaimant returns a claimant for a task of the recovery of store i. All claimants of a Set count as
// the same client.
func (s *Set) newClaimant(i int, task string) *claimant {
	s.chooseID.Do(func() { s.id = strconv.FormatUint(rand.Uint64(), 36) })
	return &claimant{store: s.Stores[i], task: task, id: s.id}
}

// yieldsTo reports whether a record has a claim of another client that this one must respect. latency is
// the round trip of the request that read the record.
func (c *claimant) yieldsTo(r *record, latency time.Duration) bool {
	other := r.Claims[c.task]
	muchFaster := slowFactor*latency+slowMargin < other.Latency
	return other.By != c.id && other.valid() && !muchFaster
}

func (c *claimant) held() bool { return !c.heldAt.IsZero() }

// hold takes or renews the claim, and returns false if another client has it. A store that cannot
// record a claim delays nobody. Calls between two renewals send no request.
func (c *claimant) hold(ctx context.Context) bool {
	start, renews := time.Now(), c.held()
	if renews && start.Sub(c.heldAt) < claimRenewal {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, claimPeriod)
	defer cancel()
	_, err := updateRecord(ctx, c.store, func(r *record) error {
		if took := time.Since(start); c.latency == 0 || took < c.latency {
			c.latency = took
		}
		own := claim{By: c.id, Until: start.Add(claimPeriod)}
		stored := r.Claims[c.task]
		switch {
		case c.yieldsTo(r, c.latency):
			return errClaimed
		case stored.By == c.id && own.Until.Sub(stored.Until) < claimRenewal/2:
			return errUnchanged // a concurrent claimant of this client has just written it
		case renews:
			own.Latency = c.latency
		}
		claims := map[string]claim{}
		maps.Copy(claims, r.Claims)
		maps.DeleteFunc(claims, func(_ string, old claim) bool { return !old.valid() })
		claims[c.task], r.Claims = own, claims
		return nil
	})
	if errors.Is(err, errClaimed) {
		c.heldAt = time.Time{}
		return false
	}
	c.heldAt = start
	return true
}

// release lets another client take over immediately. A finished task needs no release.
func (c *claimant) release(ctx context.Context) {
	_, _ = updateRecord(ctx, c.store, func(r *record) error {
		if r.Claims[c.task].By != c.id {
			return errUnchanged
		}
		delete(r.Claims, c.task)
		return nil
	})
}

// awaitTurn waits until the store is complete, fails, or has no claim to respect. It returns false if
// ctx is done or abandon is closed first.
func (c *claimant) awaitTurn(ctx context.Context, abandon <-chan struct{}) bool {
	for since := time.Now(); ; {
		select {
		case <-time.After(core.ClaimPause(time.Since(since))):
		case <-abandon:
			return false
		case <-ctx.Done():
			return false
		}
		start := time.Now()
		a, err := read(ctx, c.store, RecordKey)
		if r := decodeRecord(a.Value); err != nil || a.Complete || !c.yieldsTo(&r, time.Since(start)) {
			return true
		}
	}
}

// Claim claims a task of the recovery of a store, and returns false if another client has it. The claim is
// renewed until stop is called or limit has elapsed, and expires a few seconds later.
func (w *Worker) Claim(ctx context.Context, store int, task string, limit time.Duration) (stop func(), ok bool) {
	if w.set.Stores[store] == nil {
		return func() {}, true
	}
	c := w.set.newClaimant(store, task)
	if !c.hold(ctx) {
		return nil, false
	}
	// Only the pauses use this context, because client libraries may close the connection of a canceled call.
	renewing, stop := context.WithTimeout(ctx, limit)
	go func() { // ends with renewing, or when another client has taken over
		for held := true; held && delay.Sleep(renewing, claimRenewal); {
			held = c.hold(ctx)
		}
	}()
	return stop, true
}

// Release gives up a task that [Worker.Claim] has claimed.
func (w *Worker) Release(ctx context.Context, store int, task string) {
	if w.set.Stores[store] != nil {
		w.set.newClaimant(store, task).release(ctx)
	}
}
