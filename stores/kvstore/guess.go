package kvstore

import (
	"slices"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// This file saves the read before a write. A holder that renews has written the lock's latest version itself, so it can
// decide on its cache and on an estimate of the server's time. If another client has joined the queue meanwhile, the
// conditional write fails, and the call decides again on what it reads then.

// An estimate must not be below the reading that follows the write, so it includes a margin. The
// margin delays the takeover from a crashed holder, so it is limited.
const (
	marginLatencies = 8
	marginsPerTTL   = 50
	// longestLead bounds how far an estimate is ahead of the server's clock. It covers the margin, and a
	// drift of 1% since the last reading.
	longestLead = 250 * time.Millisecond
	agePerDrift = 100
)

// noteLatency updates the moving average. Concurrent updates may overwrite each other.
func (s *Store) noteLatency(d time.Duration) {
	if average := time.Duration(s.latency.Load()); average > 0 {
		d = average + (d-average)/8
	}
	s.latency.Store(int64(d))
}

// guess returns a snapshot without reading, or nil. A lock that is not cached is assumed not to
// exist.
//
// Nothing in a guess needs to be right. The write checks the entry, and the read after it checks
// the view and the time. A write cannot be undone, however, so guess returns nil if the model
// would shorten a vote, or expire a vote, a waiter or a tombstone.
func (b *batch) guess() *snapshot {
	v := b.latest.Load()
	voting := v != nil && v.intact() && v.record.state.Standing == model.Voting
	if b.key == "" || !voting || b.outrun() {
		return nil
	}
	age, latency := b.config.Clock.Now().Sub(v.received), time.Duration(b.latency.Load())
	margin, maxTTL := min(marginLatencies*latency, longestLead-age/agePerDrift), b.jobs[0].call.request.MaxTTL
	for _, j := range b.jobs {
		r := &j.call.request
		if r.Kind == quorum.KindForce || r.Kind == quorum.KindConvert {
			return nil
		}
		maxTTL = min(maxTTL, r.MaxTTL)
		if needsVerification(j) {
			margin = min(margin, (r.TTL-b.config.Uncertainty)/marginsPerTTL)
		}
	}
	if margin >= 0 && !slices.ContainsFunc(b.jobs, needsVerification) {
		margin = 0
	} else if margin < latency { // a read is cheaper than a write that must be repeated
		return nil
	}
	e := b.cached(b.key)
	now := b.notBefore(&e.lock, v.now().Add(age+margin))
	latest := max(now, v.now().Add(age+v.received.Sub(v.sent))) // a vote may have expired while the response was in transit
	state := &e.lock.state
	if slices.ContainsFunc(state.Votes, func(v model.Vote) bool { return v.Until <= latest || v.Until > now.Add(maxTTL) }) ||
		slices.ContainsFunc(state.Queue, func(e model.Entry) bool { return e.Until <= now }) ||
		slices.ContainsFunc(state.Tombs, func(t model.Tombstone) bool { return t.Until <= now }) {
		return nil
	}
	return &snapshot{view: v, entry: e, time: now, guessed: true}
}
