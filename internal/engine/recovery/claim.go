package recovery

import "github.com/quorumlock/quorum/internal/core"

// claimLimit is how long a claim on the scans is renewed. A scan does not show its progress, so one that
// hangs looks like a long one. The claim therefore expires early enough for another client to scan before
// the claimant gives up and makes the tokens skip ahead.
const claimLimit = core.ScanLimit * 9 / 20

// claimScan implements [CeilingReader.Claim]. One claim covers the scans of all other stores, because a
// raise needs them from the same client.
func (r *storeRecovery) claimScan() (done func(), ok bool) {
	r.d.Lock()
	task, mayYield := r.machine.Quarantine(), r.machine.MayYield(r.d.Now())
	r.d.Unlock()
	if !mayYield {
		return func() {}, true
	}
	if done, ok = r.monitor.values.Claim(r.ctx, r.leaf, task, claimLimit); ok {
		r.d.Lock()
		r.claimed = true
		r.d.Unlock()
	}
	return done, ok
}

// releaseScans gives up the claim of a client that cannot raise the store, because another one may reach
// more stores. The caller holds the driver's lock.
func (r *storeRecovery) releaseScans() {
	if r.claimed {
		r.claimed = false
		go r.monitor.values.Release(r.ctx, r.leaf, r.machine.Quarantine()) // ends with its requests, or with stop
	}
}
