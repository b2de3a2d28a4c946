package recovery

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// A store leaves quarantine only after a client has scanned the token counters of the other stores. If a thousand clients
// notice the same restart, they must not all scan. The first records a claim, and the others wait a few seconds for it to
// end the quarantine. A claim is advisory: concurrent recoveries are safe, only wasteful.

// claimAttempt is one attempt to claim the scans of a recovery. The scans of all other stores in one
// reading share the attempt, because a client needs all of their results to end the quarantine.
type claimAttempt struct {
	begun   atomic.Bool
	decided chan struct{}
	ours    bool
}

// Begin implements [ScanClaim].
func (r *storeRecovery) Begin() (take func(context.Context) bool) {
	r.d.Lock()
	defer r.d.Unlock()
	if r.claim == nil && r.machine.Stage() == core.RecoveryReading {
		r.claim = &claimAttempt{decided: make(chan struct{})}
	}
	attempt := r.claim
	return func(ctx context.Context) bool { return r.take(ctx, attempt) }
}

// take reports whether to scan a store for the reading that attempt belongs to. A slow store can respond
// after that reading has ended, and the result of its scan would then be ignored.
func (r *storeRecovery) take(ctx context.Context, attempt *claimAttempt) bool {
	r.d.Lock()
	ended := attempt == nil || attempt != r.claim
	usesClaims, quarantine, waited := r.machine.UsesClaims(), r.machine.Quarantine(), r.machine.HasYielded()
	r.d.Unlock()
	switch {
	case ended:
		return false
	case !usesClaims:
		return true
	}
	if first := !attempt.begun.Swap(true); first {
		attempt.ours = r.monitor.values.ClaimScan(ctx, r.leaf, quarantine, waited)
		close(attempt.decided)
	}
	<-attempt.decided // the first caller's ctx bounds this wait
	return attempt.ours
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
