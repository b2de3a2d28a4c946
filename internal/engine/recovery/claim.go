package recovery

import "context"

// scanClaim is one attempt to claim the scans of a recovery. All scans of a reading share it, because a
// raise needs every one of them from the same client.
type scanClaim struct {
	decided chan struct{}
	ours    bool
}

// claimScan implements [CeilingReader.Claim].
func (r *storeRecovery) claimScan(ctx context.Context) bool {
	r.d.Lock()
	quarantine, waited := r.machine.Quarantine(), r.machine.HasYielded()
	first := r.scanClaim == nil
	if first {
		r.scanClaim = &scanClaim{decided: make(chan struct{})}
	}
	claim := r.scanClaim
	r.d.Unlock()
	if first {
		claim.ours = r.monitor.values.ClaimScan(ctx, r.leaf, quarantine, waited)
		close(claim.decided)
	}
	<-claim.decided // the first caller's ctx bounds this wait
	return claim.ours
}
