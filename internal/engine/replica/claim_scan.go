package replica

import (
	"context"
	"errors"
	"time"
)

// ClaimScan claims the scans that end a quarantine of a store, and returns false if this client should
// leave them to another. It returns true if the store cannot record the claim.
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

// ReleaseScan expires this client's claim on the scans. The claim stays in the record to preserve its Turn.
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
