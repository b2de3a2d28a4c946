package consulstore

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/waitlist"
)

// header holds the keys that describe the store as a whole.
type header struct {
	record      recordValue
	recordIndex uint64   // 0 if the record is missing
	quarantines []string // sessions whose quarantine keys exist
	complete    int64    // the base of the record for which no value is missing
	sweep       sweepValue
	sweepIndex  uint64 // 0 if no sweep is pending

	last       uint64 // the index of lastKey
	lastValue  string
	witness    uint64 // the index of the witness key that was read
	rolledBack bool   // this client has seen a later state, so the cluster has lost data
}

// quarantined reports whether the record's quarantine has time left.
func (h *header) quarantined() bool { return slices.Contains(h.quarantines, h.record.Quarantine) }

// snapshot is the header and one lock or its value, as a transaction read or left them.
type snapshot struct {
	header

	count      countValue
	countIndex uint64 // 0 if there is no counter
	votes      []storedVote
	tombstones []tombValue
	forced     []forcedValue
	queue      waitlist.List // including the waiters in the inbox
	queueIndex uint64        // 0 if the queue's key is absent
	inbox      []inboxEntry
	ages       map[string]time.Duration // how long this client has seen each queue entry unchanged

	text       lockValue
	valueIndex uint64 // 0 if there is no value
}

type storedVote struct {
	voteValue
	session string
	index   uint64 // of its key
}

// vote returns the vote of an owner, given by its ID, or nil.
func (s *snapshot) vote(owner string) *storedVote {
	for i := range s.votes {
		if s.votes[i].Owner == owner {
			return &s.votes[i]
		}
	}
	return nil
}

// read returns a snapshot of a lock, or only of the header if the key is empty.
func (s *Store) read(ctx context.Context, key string) (*snapshot, error) {
	t := &txn{}
	if key != "" {
		t = s.getTree(lockDir(key))
	}
	if _, err := s.submit(ctx, s.reads, t); err != nil {
		return nil, err
	}
	if key == "" {
		return &snapshot{header: t.header}, nil
	}
	return s.lockSnapshot(key, t)
}

// lockSnapshot parses the results of a transaction that read the directory of a lock.
func (s *Store) lockSnapshot(key string, t *txn) (*snapshot, error) {
	snap := &snapshot{header: t.header}
	return snap, s.addLockKeys(snap, key, t.results)
}

// addLockKeys parses keys of a lock, which must include its queue and inbox if they exist.
func (s *Store) addLockKeys(snap *snapshot, key string, pairs []*api.KVPair) error {
	dir := s.prefix + lockDir(key)
	var queue []string
	for _, kv := range pairs {
		part := strings.TrimPrefix(kv.Key, dir)
		if err := snap.addLockKey(part, kv); err != nil {
			return err
		}
		if strings.HasPrefix(part, queuePart) {
			queue = append(queue, string(kv.Value))
		}
	}
	snap.mergeInbox()
	snap.ages = s.queues.See(key, strings.Join(queue, "\n"), s.monotonic())
	return nil
}

// add parses a key, given relative to the prefix, if it belongs to the header.
func (h *header) add(key string, kv *api.KVPair) error {
	switch session, quarantine := strings.CutPrefix(key, quarantineDir); {
	case key == recordKey:
		h.recordIndex = kv.ModifyIndex
		if err := decode(kv.Key, kv.Value, &h.record); err != nil {
			return err
		}
		if h.record.Version != version {
			return fmt.Errorf("the record at %s has version %d, which this package does not support; use a different prefix",
				kv.Key, h.record.Version)
		}
	case key == lastKey:
		h.last, h.lastValue = kv.ModifyIndex, string(kv.Value)
	case strings.HasPrefix(key, witnessDir):
		h.witness = kv.ModifyIndex
	case key == sweepKey:
		h.sweepIndex = kv.ModifyIndex
		_ = decode(kv.Key, kv.Value, &h.sweep) // if it is corrupt, the sweep starts over
	case key == completeKey:
		return decode(kv.Key, kv.Value, &h.complete)
	case quarantine && kv.Session == session:
		h.quarantines = append(h.quarantines, session)
	}
	return nil
}

// addLockKey parses a key of a lock, given relative to its directory.
func (s *snapshot) addLockKey(part string, kv *api.KVPair) error {
	switch part {
	case countPart:
		s.countIndex = kv.ModifyIndex
		return decode(kv.Key, kv.Value, &s.count)
	case queuePart:
		var err error
		s.queueIndex = kv.ModifyIndex
		if s.queue, err = waitlist.Parse(string(kv.Value)); err != nil {
			return fmt.Errorf("%s: %w; it was edited manually or written by an incompatible version; use a different prefix", kv.Key, err)
		}
		return nil
	}
	kind, session, _ := strings.Cut(part, "/")
	if kind+"/" == inboxPart {
		slot, err := strconv.Atoi(session)
		entry, _ := waitlist.Parse(string(kv.Value))
		validSlot := err == nil && slot >= 0 && slot < inboxSlots
		if !validSlot || len(entry) != 1 {
			return corrupt(kv.Key)
		}
		s.inbox = append(s.inbox, inboxEntry{Waiter: entry[0], slot: slot, index: kv.ModifyIndex})
		return nil
	}
	if kv.Session != session {
		return nil // ignore a key without its session, because it would never expire
	}
	switch kind + "/" {
	case votePart:
		v := storedVote{session: session, index: kv.ModifyIndex}
		err := decode(kv.Key, kv.Value, &v.voteValue)
		if err == nil && !modelstore.IsID(v.Owner) {
			err = corrupt(kv.Key)
		}
		s.votes = append(s.votes, v)
		return err
	case tombPart:
		var t tombValue
		err := decode(kv.Key, kv.Value, &t)
		s.tombstones = append(s.tombstones, t)
		return err
	case forcedPart:
		var f forcedValue
		err := decode(kv.Key, kv.Value, &f)
		s.forced = append(s.forced, f)
		return err
	}
	return nil
}

// modelRecord converts the record for the model. A record that is missing, or older than one that
// this client has seen, causes a quarantine.
func (s *snapshot) modelRecord() model.Record {
	if s.recordIndex == 0 {
		return model.Record{}
	}
	r := s.record
	rec := model.Record{Standing: model.Voting, Lost: r.Lost, Step: r.Step, Base: r.Base}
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
// The model needs expiry times, but Consul shows only whether a vote's key exists, so the times
// are synthesized. Another owner's vote expires after twice its TTL, which is about the longest
// that Consul keeps it. The requesting owner's vote expires immediately, so that the model
// promises no more than the session that this call renews or creates.
func (s *snapshot) modelName(owner string, now model.Time, maxTTL time.Duration) model.KeyState {
	n := model.KeyState{
		Known: s.count.Number > 0, Writer: s.count.Writer, Counter: s.count.Number, Keep: model.Time(s.count.Keep),
		Last: s.previous(),
	}
	for _, v := range s.votes {
		vote := model.Vote{
			Owner: core.Owner{ID: modelstore.ParseID(v.Owner), Attempt: v.Attempt},
			Token: v.Token, Since: model.Time(v.Since), Label: v.Label,
			Until: now.Add(2 * time.Duration(v.TTL) * time.Microsecond),
		}
		if v.Shared {
			vote.Mode = core.Shared
		}
		if v.Owner == owner {
			vote.Until = now + 1
		}
		n.Votes = append(n.Votes, vote)
	}
	slices.SortFunc(n.Votes, func(a, b model.Vote) int { return slices.Compare(a.Owner.ID[:], b.Owner.ID[:]) })
	n.Queue = s.queue.Without(served(s.count, n.Votes)).Entries(now, s.ages)
	n.Tombs, n.Forced = s.modelMarks(now.Add(maxTTL))
	return n
}

// modelMarks returns the tombstones and the owners that lost their votes to a takeover,
// deduplicated and sorted as the model requires.
func (s *snapshot) modelMarks(until model.Time) (tombstones []model.Tombstone, forced []model.Forced) {
	attempts := map[string]uint32{}
	for _, t := range s.tombstones {
		attempts[t.Owner] = max(attempts[t.Owner], t.Attempt)
	}
	for owner, attempt := range attempts {
		tombstones = append(tombstones, model.Tombstone{ID: modelstore.ParseID(owner), Attempt: attempt, Until: until})
	}
	slices.SortFunc(tombstones, func(a, b model.Tombstone) int { return slices.Compare(a.ID[:], b.ID[:]) })
	labels := map[string]string{}
	for _, f := range s.forced {
		for _, owner := range f.Owners {
			labels[owner] = f.Label
		}
	}
	for owner, label := range labels {
		forced = append(forced, model.Forced{ID: modelstore.ParseID(owner), Label: label, Until: until})
	}
	slices.SortFunc(forced, func(a, b model.Forced) int { return slices.Compare(a.ID[:], b.ID[:]) })
	return tombstones, forced
}

// previous returns how the last vote ended. A vote that the counter includes but that is missing must
// have expired, because a release updates the counter.
func (s *snapshot) previous() core.Previous {
	switch last := core.Previous(s.count.Last); {
	case len(s.votes) < s.count.Votes:
		return core.PreviousExpired
	case last == core.PreviousExpired, last == core.PreviousReleased:
		return last
	}
	return core.PreviousUnknown
}
