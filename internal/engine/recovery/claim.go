package recovery

import "context"

// claimAttempt is one attempt to claim the scans of a recovery. The scans of all other stores in one
// reading share the attempt, because a client needs all of their results to end the quarantine.
type claimAttempt struct {
	decided chan struct{}
	ours    bool
}

// Take implements [ScanClaim].
func (r *storeRecovery) Take(ctx context.Context) bool {
	r.d.Lock()
	quarantine, waited := r.machine.Quarantine(), r.machine.HasYielded()
	first := r.claim == nil
	if first {
		r.claim = &claimAttempt{decided: make(chan struct{})}
	}
	claim := r.claim
	r.d.Unlock()
	if first {
		claim.ours = r.monitor.values.ClaimScan(ctx, r.leaf, quarantine, waited)
		close(claim.decided)
	}
	<-claim.decided // the first caller's ctx bounds this wait
	return claim.ours
}

// Release implements [ScanClaim].
func (r *storeRecovery) Release(ctx context.Context) {
	r.d.Lock()
	quarantine := r.machine.Quarantine()
	r.d.Unlock()
	r.monitor.values.ReleaseScan(ctx, r.leaf, quarantine)
}
