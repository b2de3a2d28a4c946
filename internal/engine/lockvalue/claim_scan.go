package lockvalue

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Before a store that lost data may vote again, a client scans the token counters of the other stores, so that the
// store issues only higher tokens. With a million keys, a scan by each of 100 clients would overload those stores. This
// file lets one client [claim] the scans while the others wait.

// ClaimScan claims the scans that end a quarantine of a store, and returns false if this client should
// leave them to another. It returns true if the store cannot record the claim or the wait.
//
// A scan reports no progress and cannot be resumed, so its claim is never renewed. Only one more claim
// may follow, from a client that has waited and is not closing. After that, every client scans, so that
// clients that hang or exit early cannot keep delaying one that would finish.
func (w *Worker) ClaimScan(ctx context.Context, store int, quarantine string, waited bool) bool {
	if w.set.Stores[store] == nil {
		return true
	}
	id, turns := w.set.clientID(), 1
	if waited && !w.isClosing() {
		turns = 2
	}
	mustWait := false
	_, err := updateRecord(ctx, w.set.Stores[store], func(r *record) error {
		last := r.Claims[quarantine]
		mustWait = last.valid() && last.By != id
		switch {
		case mustWait && !slices.Contains(last.Awaited, last.By):
			last.Awaited = append(last.Awaited, last.By)
			r.setClaim(quarantine, last)
		case mustWait, last.valid(), last.Turn >= turns:
			return errUnchanged
		default:
			r.setClaim(quarantine, claim{By: id, Until: time.Now().Add(core.ClaimPeriod), Turn: last.Turn + 1, Awaited: last.Awaited})
		}
		return nil
	})
	recorded := err == nil || errors.Is(err, errUnchanged)
	return !mustWait || !recorded
}

// ReleaseScan expires this client's claim on the scans, and reports whether another client has waited for
// it. The claim stays in the record to preserve its Turn.
func (w *Worker) ReleaseScan(ctx context.Context, store int, quarantine string) (awaited bool) {
	if w.set.Stores[store] == nil {
		return false
	}
	id := w.set.clientID()
	_, _ = updateRecord(ctx, w.set.Stores[store], func(r *record) error {
		last := r.Claims[quarantine]
		awaited = slices.Contains(last.Awaited, id)
		if last.By != id || !last.valid() {
			return errUnchanged
		}
		last.Until = time.Time{}
		r.Claims[quarantine] = last
		return nil
	})
	return awaited
}
