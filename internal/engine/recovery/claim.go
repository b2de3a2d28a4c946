package recovery

import (
	"context"
	"time"

	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// claimAttempt is one attempt to claim the scans of a recovery. The scans of all other stores in one
// reading share the attempt, because a client needs all of their results to end the quarantine.
type claimAttempt struct {
	decided chan struct{}
	ours    bool
}

// Take implements [ScanClaim].
func (r *storeRecovery) Take(ctx context.Context) bool {
	r.d.Lock()
	if !r.machine.UsesClaims() {
		r.d.Unlock()
		return true
	}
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
func (r *storeRecovery) Release(ctx context.Context) (awaited bool) {
	return r.monitor.values.ReleaseScan(ctx, r.leaf, r.quarantine())
}

// AwaitOthers implements [ScanClaim].
func (r *storeRecovery) AwaitOthers(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	client, quarantine := r.monitor.client, r.quarantine()
	reader := CeilingReader{Request: client.Request}
	for start := time.Now(); ctx.Err() == nil; {
		a, err := reader.readRecord(ctx, client.Stores[r.leaf])
		if err == nil && a.Step.Quarantine != quarantine {
			return
		}
		delay.Sleep(ctx, core.ClaimPause(time.Since(start)))
	}
}

func (r *storeRecovery) quarantine() string {
	r.d.Lock()
	defer r.d.Unlock()
	return r.machine.Quarantine()
}
