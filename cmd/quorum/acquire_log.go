//go:build unix

package main

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/request/writeprobe"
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
func (n *renewer) logReleasesElsewhere(ctx context.Context) {
	if n.session.log == nil || n.handleSet == nil {
		return
	}
	limit := scaled(evidenceWait, n.session.callLimit)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	defer cancel()
	var all sync.WaitGroup
	for i, lease := range n.handle.leases {
		all.Go(func() { // ends with ctx, unless the log is blocked
			if n.hasTombstones(ctx, lease, limit/2) && ctx.Err() == nil { // a late response may show this process's own release
				n.session.log.Debug("lock released", "key", lease.key, "token", n.leases[i].Token(), "owner", lease.owner, "elsewhere", true)
			}
		})
	}
	go func() { all.Wait(); cancel() }() // ends with the goroutines above
	<-ctx.Done()
}

// hasTombstones reports whether a quorum of the stores has a tombstone for a lease. Fewer prove nothing,
// because an acquisition can leave tombstones in the stores that it did not need. limit bounds each of two steps.
//
// A store shows a tombstone only by the way it rejects a request. Converting a vote that does not exist
// changes nothing, and the result is "contended" with a tombstone and "not held" without.
func (n *renewer) hasTombstones(ctx context.Context, lease marshaledLease, limit time.Duration) bool {
	reading, cancel := context.WithTimeout(writeprobe.Skip(ctx), limit)
	defer cancel()
	status, err := n.session.Inspect(reading, lease.key)
	if err != nil {
		return false
	}
	set := n.handleSet
	request := quorum.Request{
		Key: lease.key, Owner: lease.voter, Kind: quorum.KindConvert, Mode: quorum.ModeShared,
		TTL: lease.ttl, MaxTTL: set.maxTTL, Set: lease.set, Limit: limit,
	}
	stores := set.store.Members()
	outcomes := make(chan string, len(stores)) // the name of a store with a tombstone, or ""
	for _, store := range stores {
		lacksVote := slices.ContainsFunc(status.Stores, func(s quorum.StoreStatus) bool {
			return s.Name == store.Name() && s.Err == nil && !slices.ContainsFunc(s.State.Holders, lease.owns)
		})
		go func() { // ends with ctx at the latest
			if lacksVote && isContended(store.Acquire(ctx, request)) {
				outcomes <- store.Name()
			} else {
				outcomes <- ""
			}
		}()
	}
	entombed := map[string]bool{}
	for range stores {
		entombed[<-outcomes] = true
		if set.isQuorum(func(store string) bool { return entombed[store] }) {
			return true
		}
	}
	return false
}

func isContended(_ quorum.Grant, err error) bool {
	return quorum.OutcomeOf(err) == quorum.OutcomeContended
}
