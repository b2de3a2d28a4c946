package replica

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/core"
)

// claim tells other clients that one of them is doing a task of a store's recovery. It is only advice:
// concurrent recoveries are safe, and clients of earlier releases ignore claims and drop them.
type claim struct {
	By      string        `json:"by"`
	Until   time.Time     `json:"until"`
	Turn    int           `json:"turn,omitempty"`    // of a scan: how often it has been claimed
	Latency time.Duration `json:"latency,omitempty"` // of a copy: the claimant's round trip to its slowest store
	Age     time.Duration `json:"age,omitempty"`     // of a copy: how long the claimant has been copying or waiting
}

const (
	claimPeriod = 3 * time.Second
	// claimSkew is how far a claimant's clock may be ahead. Beyond that, its claims are ignored,
	// because they could outlast a crash for any time.
	claimSkew = time.Second

	// A client takes over a copy from a claimant whose round trip is this much longer than its own.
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

// setClaim records a claim on a task, and removes the claims that have expired.
func (r *record) setClaim(task string, c claim) {
	maps.DeleteFunc(r.Claims, func(_ string, old claim) bool { return !old.valid() })
	if r.Claims == nil {
		r.Claims = map[string]claim{}
	}
	r.Claims[task] = c
}

// clientID identifies this client in its claims.
func (s *Set) clientID() string {
	s.chooseID.Do(func() { s.id = strconv.FormatUint(rand.Uint64(), 36) })
	return s.id
}

// ClaimScan claims the scans that end a quarantine of a store, and returns false if this client should
// leave them to another. A store that cannot record a claim delays nobody.
//
// A scan shows no progress and cannot be resumed, so its claim is never renewed. It has at most one
// successor, which must have waited for it and not be about to exit. After that every client scans, so
// that clients which hang or exit too early cannot keep a better one waiting.
func (w *Worker) ClaimScan(ctx context.Context, store int, quarantine string, waited bool) bool {
	if w.set.Stores[store] == nil {
		return true
	}
	id, turns := w.set.clientID(), 1
	if waited && !w.isClosing() {
		turns = 2
	}
	_, err := updateRecord(ctx, w.set.Stores[store], func(r *record) error {
		last := r.Claims[quarantine]
		switch {
		case last.valid() && last.By != id:
			return errClaimed
		case last.valid() || last.Turn >= turns:
			return errUnchanged
		}
		r.setClaim(quarantine, claim{By: id, Until: time.Now().Add(claimPeriod), Turn: last.Turn + 1})
		return nil
	})
	return !errors.Is(err, errClaimed)
}

// ReleaseScan ends this client's claim on the scans early. The claim stays in the record, which counts the turns.
func (w *Worker) ReleaseScan(ctx context.Context, store int, quarantine string) {
	if w.set.Stores[store] == nil {
		return
	}
	_, _ = updateRecord(ctx, w.set.Stores[store], func(r *record) error {
		own := r.Claims[quarantine]
		if own.By != w.set.clientID() || !own.valid() {
			return errUnchanged
		}
		own.Until = time.Time{}
		r.Claims[quarantine] = own
		return nil
	})
}

// copyClaim is one client's claim on a copy, or its attempt to get one.
type copyClaim struct {
	store   Store // keeps the claim
	task    string
	id      string
	latency time.Duration // see claim.Latency
	since   time.Time     // see claim.Age
	held    bool
}

// yieldsTo reports whether a record has a claim of another client that this one must respect.
func (c *copyClaim) yieldsTo(r record) bool {
	other := r.Claims[c.task]
	muchFaster := slowFactor*c.latency+slowMargin < other.Latency
	// Otherwise newcomers that exit without a release could keep the claim from a client that stays.
	muchOlder := time.Since(c.since) > claimPeriod && other.Age < claimPeriod/2
	return other.By != c.id && other.valid() && !muchFaster && !muchOlder
}

// put writes the claim into a record with the given latency, unless another client has it.
func (c *copyClaim) put(r *record, latency time.Duration) {
	c.held = !c.yieldsTo(*r)
	if c.held {
		r.setClaim(c.task, claim{By: c.id, Until: time.Now().Add(claimPeriod), Latency: latency, Age: time.Since(c.since)})
	}
}

// take returns a [claimedError] if another client has the claim. A store that cannot record it delays nobody.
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

// awaitTurn waits until the store is complete, fails, or has no claim to respect. It returns false if
// ctx is done or abandon is closed first.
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
// It returns errClaimed if abandon is closed during that wait.
func (s *Set) restoreInTurn(ctx context.Context, stop func() bool, abandon <-chan struct{}) error {
	for since := time.Now(); ; {
		var claimed claimedError
		if err := s.restore(ctx, stop, since); !errors.As(err, &claimed) {
			return err
		}
		if mayProceed := claimed.claim.awaitTurn(ctx, abandon); !mayProceed {
			return errClaimed
		}
	}
}

// runClaimed calls run, and gives up its claim if the copy is unfinished.
func (r *restoration) runClaimed(ctx context.Context, stop func() bool, since time.Time) error {
	v := r.states
	// Clients may order the stores differently, and must choose the same record.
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

// needsClaim reports whether the client must have the claim to copy a round's keys. If values may be lost,
// every client copies, because the wait for unavailable stores and the report of a loss depend on what each
// client has seen.
func (r *restoration) needsClaim(pages round) bool {
	short := len(pages.keys) <= concurrency && pages.last // these keys take no longer to copy than to claim
	return r.covered && !short
}
