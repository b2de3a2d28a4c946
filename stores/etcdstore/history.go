package etcdstore

import (
	"sync"
)

// A cluster that is restored from a backup has lost the votes granted since, although their holders are still
// working. etcd does not announce a restore, so clients must notice it. For example, a client has seen revision 900,
// and its next request finds revision 500. It then starts a quarantine, during which the store grants nothing until
// the lost votes would have expired.

// history detects that the cluster was wiped or restored from a backup.
//
// A cluster's revision never decreases, so a linearizable request finds at least
// the revision of every response that arrived before it was sent. If it finds less,
// the cluster has lost votes, and the next request starts a quarantine.
//
// The loss goes undetected if no running client has seen a later revision, or if
// the revision has caught up. An operator must then declare it; see [quorum.Raise].
type history struct {
	mu     sync.Mutex
	latest checkpoint
}

// checkpoint is what the client knew about the cluster's history at one moment.
type checkpoint struct {
	revision int64         // the highest revision seen
	lost     bool          // data was lost, and no quarantine has started since
	epoch    chan struct{} // closed and replaced whenever a loss is detected
}

func (h *history) checkpoint() checkpoint {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.latest
}

// update applies f, unless a loss was detected after the checkpoint. Responses from
// before a loss say nothing about the current history.
func (h *history) update(since checkpoint, f func(latest *checkpoint)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if since.epoch == h.latest.epoch {
		f(&h.latest)
	}
}

// advance records a revision that the cluster has reached.
func (h *history) advance(since checkpoint, revision int64) {
	h.update(since, func(latest *checkpoint) { latest.revision = max(latest.revision, revision) })
}

// rewind records that the cluster has lost data and is now at revision.
func (h *history) rewind(since checkpoint, revision int64) {
	h.update(since, func(latest *checkpoint) {
		close(latest.epoch)
		*latest = checkpoint{revision: revision, lost: true, epoch: make(chan struct{})}
	})
}

// quarantined records that a quarantine covers the losses known at the checkpoint.
func (h *history) quarantined(since checkpoint) {
	h.update(since, func(latest *checkpoint) { latest.lost = false })
}

// lostSince reports whether a loss was detected after the checkpoint.
func (h *history) lostSince(c checkpoint) bool { return h.checkpoint().epoch != c.epoch }
