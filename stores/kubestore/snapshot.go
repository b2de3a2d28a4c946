package kubestore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// snapshot holds the record and one lock as they were read or written, without the entries that
// this client considers expired.
type snapshot struct {
	recordLease    *object // nil if there is no record
	record         recordValue
	quarantineLeft time.Duration // the remaining time of the quarantine
	rolledBack     bool          // this client has seen a later state: a backup was restored

	lease    *object // of the key; nil if there is none
	count    countValue
	hasCount bool
	votes    []voteValue
	marks    marksValue
	left     map[string]time.Duration // the remaining time of each vote and mark, by beat
	cached   bool                     // this client wrote it, and has not read it since
}

// read returns a snapshot of a lock, or only of the record if the key is empty. It reads both
// Leases concurrently. If the key has no counter, it rereads the record afterward. Such a key
// starts at the high-water mark, and only a mark that is read after the counter was found missing
// is certain to exceed any earlier counter.
func (s *Store) read(ctx context.Context, key string) (*snapshot, error) {
	snap := &snapshot{}
	if key == "" {
		return snap, s.readRecord(ctx, snap)
	}
	name := leaseName(s.prefix, key)
	before := s.observed.newestPosition(name)
	read := make(chan error, 1)
	go func() { read <- s.readRecord(ctx, snap) }() // ends with its request, which this call waits for
	lease, err := s.get(ctx, name)
	if failed := <-read; err == nil {
		err = failed
	}
	if err != nil || lease == nil {
		return snap, err
	}
	if _, counted := lease.lease.Annotations[countKey]; !counted {
		if err := s.readRecord(ctx, snap); err != nil {
			return nil, err
		}
	}
	snap.rolledBack = snap.rolledBack || s.checkPosition(snap.position(lease), before)
	return snap, s.addLock(snap, key, lease)
}

// position returns the position of a Lease in the server's history.
func (s *snapshot) position(o *object) modelstore.Position {
	return modelstore.Position{Life: s.record.Life, Index: o.version}
}

func (s *Store) readRecord(ctx context.Context, snap *snapshot) error {
	name := recordName(s.prefix)
	before := s.observed.newestPosition(name)
	if known := s.history.Furthest(); known.Index == lostIndex {
		before = known
	}
	o, err := s.get(ctx, name)
	if err != nil {
		return err
	}
	return s.addRecord(snap, o, before)
}

// addRecord parses the record's Lease. before is its newest position that was known when the read
// was sent.
func (s *Store) addRecord(snap *snapshot, o *object, before modelstore.Position) error {
	snap.recordLease, snap.record = o, recordValue{}
	if o == nil {
		return nil
	}
	if err := o.value(recordKey, &snap.record); err != nil {
		return err
	}
	if v := snap.record.Version; v != version {
		return fmt.Errorf("the record in Lease %s has version %d, which this package does not support; use a different prefix", o.lease.Name, v)
	}
	at := snap.position(o)
	restored := snap.record.Lease != "" && snap.record.Lease != string(o.lease.UID) // from a backup of objects
	snap.rolledBack = snap.rolledBack || restored || s.checkPosition(at, before)
	s.history.Add(at)
	left := s.observed.read(o.lease.Name, at, snap.record.expiring(), s.clock.Now())
	snap.quarantineLeft = max(left[0], 0)
	return nil
}

// addLock parses the key's Lease.
func (s *Store) addLock(snap *snapshot, key string, o *object) error {
	if name := o.lease.Annotations[nameKey]; name != key {
		return fmt.Errorf("the Lease %s belongs to a different lock, %q: the keys' digests collide, or the annotation %s was edited manually",
			o.lease.Name, name, nameKey)
	}
	snap.lease = o
	_, snap.hasCount = o.lease.Annotations[countKey]
	for key, v := range map[string]any{countKey: &snap.count, votesKey: &snap.votes, marksKey: &snap.marks} {
		if err := o.value(key, v); err != nil {
			return err
		}
	}
	for _, v := range snap.votes {
		if !modelstore.IsID(v.Owner) {
			return o.corrupt(votesKey)
		}
	}
	s.history.Add(snap.position(o))
	s.dropExpired(snap)
	return nil
}

// dropExpired computes the remaining time of the key's votes and marks, and removes those that
// have expired.
func (s *Store) dropExpired(snap *snapshot) {
	all := snap.expiring()
	snap.left = make(map[string]time.Duration, len(all))
	for i, left := range s.observed.read(snap.lease.lease.Name, snap.position(snap.lease), all, s.clock.Now()) {
		if left > 0 {
			snap.left[all[i].Beat] = left
		}
	}
	before := len(snap.votes)
	snap.votes = live(snap.votes, snap.left)
	if len(snap.votes) < before {
		snap.count.Last = uint8(core.PreviousExpired)
	}
	snap.marks = marksValue{Tombs: live(snap.marks.Tombs, snap.left), Forced: live(snap.marks.Forced, snap.left)}
}

func (e expiring) beat() string { return e.Beat }

// live returns a new slice with the entries that have not expired.
func live[T interface{ beat() string }](all []T, left map[string]time.Duration) (rest []T) {
	for _, v := range all {
		if left[v.beat()] > 0 {
			rest = append(rest, v)
		}
	}
	return rest
}

// expiring returns the lifetimes of all votes and marks of the key.
func (s *snapshot) expiring() []expiring {
	var all []expiring
	for _, v := range s.votes {
		all = append(all, v.expiring)
	}
	for _, m := range slices.Concat(s.marks.Tombs, s.marks.Forced) {
		all = append(all, m.expiring)
	}
	return all
}

// vote returns the vote of an owner, given by its ID, or nil.
func (s *snapshot) vote(owner string) *voteValue {
	for i := range s.votes {
		if s.votes[i].Owner == owner {
			return &s.votes[i]
		}
	}
	return nil
}

// modelRecord converts the record for the model. A record that is missing, or older than one that
// this client has seen, causes a quarantine.
func (s *snapshot) modelRecord() model.Record {
	if s.recordLease == nil {
		return model.Record{}
	}
	r := s.record
	rec := model.Record{Standing: model.Voting, Lost: r.Lost, Member: r.Member, Step: r.Step, Base: r.Base}
	if r.Quarantine != "" {
		rec.Standing = model.Quarantined
		rec.Run = r.Quarantine
		rec.End = model.Time(r.End)
	}
	if s.rolledBack {
		rec.Standing = model.Doubtful
	}
	modelstore.SetSets(&rec, r.Sets)
	return rec
}

// modelName converts the lock for the model, at time now. owner is the ID of the requesting owner,
// or empty.
//
// The requesting owner's vote appears to expire immediately, so that the model promises no more
// than the TTL that this call writes. Another client may have observed the vote for longer than
// this one, and would take the lock over sooner.
func (s *snapshot) modelName(owner string, now model.Time) model.KeyState {
	n := model.KeyState{Known: s.hasCount, Writer: s.count.Writer, Counter: s.count.Number, Keep: model.Time(s.count.Keep)}
	if last := core.Previous(s.count.Last); last == core.PreviousReleased || last == core.PreviousExpired {
		n.Last = last
	}
	for _, v := range s.votes {
		vote := model.Vote{
			Owner: core.Owner{ID: modelstore.ParseID(v.Owner), Attempt: v.Attempt},
			Token: v.Token, Since: model.Time(v.Since), Label: v.Label, Until: now.Add(s.left[v.Beat]),
		}
		if v.Shared {
			vote.Mode = core.Shared
		}
		if v.Owner == owner {
			vote.Until = now + 1
		}
		n.Votes = append(n.Votes, vote)
	}
	for _, t := range s.marks.Tombs {
		n.Tombs = append(n.Tombs, model.Tombstone{ID: modelstore.ParseID(t.Owner), Attempt: t.Attempt, Until: now.Add(s.left[t.Beat])})
	}
	for _, f := range s.marks.Forced {
		n.Forced = append(n.Forced, model.Forced{ID: modelstore.ParseID(f.Owner), Label: f.Label, Until: now.Add(s.left[f.Beat])})
	}
	return n
}
