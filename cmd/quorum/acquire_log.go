//go:build unix

package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
)

// A quorum release by another user or machine has no access to the file of --log, and looks like a loss to
// the renewer. quorum check would report an overlap with the next holder, so the renewer logs that release.
//
// The evidence is the lease's tombstone, which the release of a resumed lease leaves in every store for
// MaxTTL. A vote that was deleted, wiped, forced or has expired leaves none. Lease.Previous cannot show
// the difference: Redis, for example, reports any missing vote as released.

// evidenceWait bounds logReleasesElsewhere.
const evidenceWait = 2 * time.Second

// logReleasesElsewhere logs each lease that another process has released with the handle. It must run
// before this process releases them, because that leaves tombstones too.
//
// It queries the stores only if a renewal has just found the votes missing, or if the script has exited and
// its leases are left to expire. An outage therefore delays no release.
func (n *renewer) logReleasesElsewhere(ctx context.Context) {
	votesMissing := slices.ContainsFunc(n.leases, func(l *quorum.Lease) bool { return isLoss(l.Err(), quorum.LostTakenOver, quorum.LostQuorum) })
	abandoned := n.script != nil && n.script.Exited() && errors.Is(n.leases[0].Err(), quorum.ErrReleased) // see abandon
	sameSet := n.handleSet != nil && n.watcher.hasOnly(n.handleSet)
	if n.session.log == nil || !sameSet || (!votesMissing && !abandoned) {
		return
	}
	mayBeEmpty := !votesMissing // a renewal binds an empty store to the set
	limit := scaled(evidenceWait, n.session.callLimit)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	defer cancel()
	var all sync.WaitGroup
	for i, lease := range n.handle.leases {
		all.Go(func() { // ends with ctx, unless the log is blocked
			if n.handleSet.hasTombstones(ctx, lease, limit/2, mayBeEmpty) && ctx.Err() == nil { // a late response may show this process's own release
				n.session.log.Debug("lock released", "key", lease.key, "token", n.leases[i].Token(), "owner", lease.owner, "elsewhere", true)
			}
		})
	}
	go func() { all.Wait(); cancel() }() // ends with the goroutines above
	<-ctx.Done()
}

// hasTombstones reports whether a quorum of the stores has a tombstone for a lease. Fewer prove nothing,
// because an acquisition can leave tombstones in the stores that it did not need. It waits only for the
// stores on which the result depends, and for up to limit per call.
func (s *storeSet) hasTombstones(ctx context.Context, lease marshaledLease, limit time.Duration, mayBeEmpty bool) bool {
	type response struct {
		store    string
		entombed bool
	}
	request := quorum.Request{Key: lease.key, MaxTTL: s.maxTTL, Set: lease.set, Limit: limit}
	stores := s.store.Members()
	responses := make(chan response, len(stores))
	for _, store := range stores {
		go func() { responses <- response{store.Name(), hasTombstone(ctx, store, request, lease, mayBeEmpty)} }() // ends with ctx at the latest
	}
	found, missing := map[string]bool{}, map[string]bool{}
	for s.isQuorum(func(store string) bool { return !missing[store] }) {
		if s.isQuorum(func(store string) bool { return found[store] }) {
			return true
		}
		r := <-responses
		found[r.store], missing[r.store] = r.entombed, !r.entombed
	}
	return false
}

// hasTombstone queries one store, which shows a tombstone only by the way it rejects a request. Converting
// a vote that does not exist changes nothing, and the result is "contended" with a tombstone and "not held" without.
func hasTombstone(ctx context.Context, store quorum.Store, r quorum.Request, lease marshaledLease, mayBeEmpty bool) bool {
	inspector, ok := quorum.As[quorum.Inspector](store)
	if !ok {
		return false
	}
	state, err := inspector.Inspect(ctx, r)
	if err != nil || slices.ContainsFunc(state.Holders, lease.owns) {
		return false // the conversion would extend a vote that exists
	}
	if mayBeEmpty && state.Counter == 0 { // a release keeps the counter
		return false // the conversion would bind an empty store to this set
	}
	r.Owner, r.Kind, r.Mode, r.TTL = lease.voter, quorum.KindConvert, quorum.ModeShared, lease.ttl
	_, err = store.Acquire(ctx, r)
	return quorum.OutcomeOf(err) == quorum.OutcomeContended
}
