package kubestore

import (
	"bytes"
	"crypto/rand"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// The model, which holds the locking rules, works with expiry times, but Leases cannot store any that other clients
// could trust. A plan converts the model's changes to the stored form. For example, if a renewal moves a vote's
// expiry, the vote gets a new beat, a random value whose change makes all clients restart their countdown.

// plan holds the changes from one decision of the model.
type plan struct {
	before *snapshot
	record *recordValue // written first; nil if unchanged
	after  *snapshot    // the new contents of the key's Lease; nil if unchanged
}

// plan lets the model decide on a snapshot, and determines what to write.
func (c *call) plan(snap *snapshot, key string, decide decision) (*plan, error) {
	rec := snap.modelRecord()
	now, err := c.now(snap, &rec)
	if err != nil {
		return nil, err
	}
	beat := rand.Text()
	if snap.recordLease == nil || snap.rolledBack { // the beat names the new quarantine
		rec.Run = beat
	}
	votingState, end := rec.Standing, rec.End
	p := &plan{before: snap}
	if key == "" {
		decide(&rec, nil, now)
	} else {
		state := snap.modelName(c.Request.Owner.Hex(), now)
		before := encodeName(&state)
		decide(&rec, &state, now)
		if !state.Known { // the model drops idle counters; here they stay until [Store.Clean] deletes the Lease
			state.Known = snap.hasCount
			state.Writer = snap.count.Writer
			state.Counter = snap.count.Number
		}
		if !bytes.Equal(before, encodeName(&state)) {
			p.after = snap.changed(&state, c.Request.Owner.Hex(), now, c.wall())
		}
	}
	begins := rec.Standing == model.Quarantined && (votingState != model.Quarantined || end != rec.End)
	p.record = c.planRecord(snap, &rec, begins, beat, now)
	return p, nil
}

// encodeName encodes a name for comparison.
func encodeName(n *model.KeyState) []byte {
	of := *n
	of.Keep = 0                     // a hint, which does not justify a write
	text, _ := of.AppendBinary(nil) // never fails
	return text
}

// planRecord returns the record if it changed.
func (c *call) planRecord(snap *snapshot, rec *model.Record, begins bool, beat string, now model.Time) *recordValue {
	v := recordValue{
		Version: version, Member: rec.Member, Sets: modelstore.Sets(rec), Step: rec.Step, Base: rec.Base, Lost: rec.Lost,
		Life: snap.record.Life,
	}
	if snap.recordLease != nil {
		v.Lease = string(snap.recordLease.lease.UID)
	}
	switch {
	case begins:
		v.Quarantine, v.End, v.TTL = beat, int64(rec.End), int64(rec.End-now)
		v.Life = max(v.Life, c.history.Furthest().Life) + 1
	case rec.Standing == model.Quarantined:
		v.Quarantine, v.End, v.TTL = snap.record.Quarantine, snap.record.End, snap.record.TTL
	case rec.Standing != model.Voting:
		return nil // a release, or a request of another set, leaves the record unchanged
	}
	if snap.recordLease != nil && encode(v) == encode(snap.record) {
		return nil
	}
	return &v
}

// changed returns the snapshot with the model's changes. owner is the ID of the requesting owner.
func (s *snapshot) changed(state *model.KeyState, owner string, now model.Time, wall time.Time) *snapshot {
	after := *s
	after.count = countValue{Number: state.Counter, Writer: state.Writer, Keep: int64(state.Keep), Last: uint8(state.Last)}
	after.hasCount = state.Known
	after.votes, after.marks = nil, marksValue{}
	for i := range state.Votes {
		v := &state.Votes[i]
		value := voteValue{
			Owner: modelstore.HexID(v.Owner.ID), Attempt: v.Owner.Attempt, Shared: v.Mode == core.Shared, Token: v.Token,
			Since: int64(v.Since), Label: v.Label,
		}
		var before expiring
		if had := s.vote(value.Owner); had != nil {
			before, value.Renewed = had.expiring, had.Renewed
		}
		known := now.Add(s.left[before.Beat])
		if value.Owner == owner {
			known = now + 1 // as in modelName
		}
		value.expiring = s.renewed(before, known, v.Until, now)
		if value.Beat != before.Beat {
			value.Renewed = wall.UnixMicro()
		}
		after.votes = append(after.votes, value)
	}
	mark := func(had []markValue, m markValue, end model.Time) markValue {
		for _, h := range had {
			if h.Owner == m.Owner {
				m.expiring = h.expiring
			}
		}
		m.expiring = s.renewed(m.expiring, now.Add(s.left[m.Beat]), end, now)
		return m
	}
	for _, t := range state.Tombs {
		m := markValue{Owner: modelstore.HexID(t.ID), Attempt: t.Attempt}
		after.marks.Tombs = append(after.marks.Tombs, mark(s.marks.Tombs, m, t.Until))
	}
	for _, f := range state.Forced {
		m := markValue{Owner: modelstore.HexID(f.ID), Label: f.Label}
		after.marks.Forced = append(after.marks.Forced, mark(s.marks.Forced, m, f.Until))
	}
	return &after
}

// renewed returns the lifetime of an entry whose expiry the model changed from known to end. A
// later expiry gets a new beat, so that all clients restart their countdown. A lifetime is never
// shortened.
func (s *snapshot) renewed(before expiring, known, end, now model.Time) expiring {
	if before.Beat != "" && end <= known {
		return before
	}
	return expiring{rand.Text(), max(int64(end-now), request.Micros(s.left[before.Beat]))}
}
