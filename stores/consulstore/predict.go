package consulstore

import (
	"sync"
	"sync/atomic"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
)

// Reading a lock before writing it doubles the time of an acquisition, although the result is often known. For
// example, a worker that locks the same key in a loop always finds the key as it left it.
//
// An acquisition can skip its read by predicting that the key is as this client's latest release
// left it. This is safe because the transaction compares the record, the counter and the queue, and
// every new vote or tombstone changes the counter.
//
// The transaction must also fail after a restore, before it can overwrite the evidence. It therefore
// compares a key that was written by the newest write that the client knows of: the lock's counter
// or queue, or else the client's own witness key.
//
// A key that the client has not released is always read. No comparison can show that a lock has no
// vote, if its counter was deleted manually.

const (
	// maxPredictions bounds the number of released keys that a client remembers.
	maxPredictions = 1024
	// minStreak is the number of consecutive right predictions that a client needs to rely on one that
	// compares its witness key. A wrong prediction costs a round trip and a failed Raft write.
	minStreak = 4
)

// predictor remembers the keys that a client has released. The zero value is ready to use.
type predictor struct {
	updates atomic.Int32 // calls in progress that may write a witness key
	streak  atomic.Int64 // consecutive predictions that a read has confirmed

	mu       sync.Mutex
	released map[string]releasedKey
	header   header          // of the latest release in released
	shared   map[string]bool // keys that another client had changed when they were last read
}

// releasedKey is the state in which a release left a key.
type releasedKey struct {
	snap *snapshot
	at   clock.Instant
}

// prediction is the expected state of a key.
type prediction struct {
	snapshot
	proof *checkpoint // names the witness key to compare; nil if the lock's own keys suffice
}

// record remembers the state after a release, unless it contains something that can expire:
// an expiry does not change any index that a transaction compares.
func (p *predictor) record(key string, r releasedKey) {
	if snap := r.snap; len(snap.votes)+len(snap.tombstones)+len(snap.forced) > 0 || snap.record.Quarantine != "" {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.released == nil {
		p.released = map[string]releasedKey{}
	}
	for other := range p.released { // evicts an arbitrary key
		if len(p.released) < maxPredictions {
			break
		}
		delete(p.released, other)
	}
	p.released[key], p.header = r, r.snap.header
}

// take forgets a key. It returns what was known of it, and the header of the latest release.
func (p *predictor) take(key string) (last releasedKey, latest header, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	last, ok = p.released[key]
	delete(p.released, key)
	return last, p.header, ok
}

// isShared reports whether the latest prediction of a key was wrong.
func (p *predictor) isShared(key string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.shared[key]
}

// score compares a prediction with the state that was read. A key that is known to be shared does not
// end the streak, because no call relies on its prediction.
func (p *predictor) score(key string, predicted *prediction, actual *snapshot) {
	sameLock := predicted.countIndex == actual.countIndex && predicted.queueIndex == actual.queueIndex
	sameWitness := predicted.proof == nil || predicted.proof.witness.Index == actual.witness // another client may share it
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case sameLock && sameWitness:
		p.streak.Add(1)
	case !p.shared[key]:
		p.streak.Store(0)
	}
	if sameLock {
		delete(p.shared, key)
		return
	}
	if p.shared == nil || len(p.shared) >= maxPredictions {
		p.shared = map[string]bool{}
	}
	p.shared[key] = true
}

// predict returns the expected state of the key, or nil.
func (c *call) predict(key string) *prediction {
	last, latest, ok := c.predictor.take(key)
	known := c.history.checkpoint()
	if !ok || c.Request.Kind != quorum.KindNew {
		return nil
	}
	predatesLoss := last.snap.record.Life != known.last.Life || latest.record.Life != known.last.Life
	if predatesLoss { // its indexes may now identify another state
		return nil
	}
	// A prediction may lack entries of the inbox. It only serves to add another one, whose
	// ticket is in order of arrival if the prediction is recent.
	if last.snap.hasAnchor(last.snap.queue) && c.clock.Now().Sub(last.at) >= handoverAge {
		return nil
	}
	p := &prediction{snapshot: *last.snap}
	switch {
	case known.provenBy(max(p.countIndex, p.queueIndex)):
	case len(p.queue) == 0 && c.hasStableWitness(known):
		p.header, p.proof = latest, &known
	default:
		return nil
	}
	p.ages = c.queues.Ages(key, c.monotonic())
	return p
}

// hasStableWitness reports whether the checkpoint's witness key rules out a restore, and is unlikely to be
// rewritten before this call compares it.
func (c *call) hasStableWitness(known checkpoint) bool {
	isOwn := known.witnessID|1 == c.ownWitness|1
	return isOwn && known.provenBy(known.witness.Index) && c.predictor.updates.Load() == 1
}

// adoptPrediction reports whether the call skips its read. If so, it reserves a spare session for the vote.
func (c *call) adoptPrediction(key string) bool {
	p, streak := c.predicted, c.predictor.streak.Load()
	switch {
	case p == nil:
		return false
	case p.hasAnchor(p.queue):
		return true
	case c.predictor.isShared(key):
		return false
	case p.proof == nil && streak > 0:
		c.reserveSpare()
		return true
	case streak >= minStreak:
		c.reserveSpare()
		return c.unused != nil // the creation of a session leaves time for the read
	}
	return false
}

// checkPrediction completes the transaction that acts on a prediction.
func (c *call) checkPrediction(p *plan) {
	if proof := c.predicted.proof; proof != nil {
		p.ops = append(p.ops, c.checkIndex(witnessKey(proof.witnessID), proof.witness.Index))
	}
}
