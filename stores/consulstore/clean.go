package consulstore

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// A lock's token counter outlives its votes, so a program that locks a million order numbers would leave a million
// keys. Clients delete idle counters in the background. Tokens still increase, because a lock without a counter
// continues from the record's high-water mark, and a counter is deleted only after that mark has passed it.

// verbClean names the operation in the errors of Clean.
const verbClean request.Verb = "clean"

// Clean deletes the counters that no lock needs and returns their number. A counter is not
// needed if its key is not held, and would start above all its earlier tokens without it.
// Clean also deletes the queues of waiters that have died, but does not count them.
//
// A store that is in use cleans automatically about every five minutes, even if all its
// clients are short-lived.
func (s *Store) Clean(ctx context.Context) (dropped int, err error) {
	dirs, err := s.lockDirs(ctx)
	for some := range slices.Chunk(dirs, maxOps) {
		var n int
		n, err = s.cleanDirs(ctx, some)
		dropped += n
		if err != nil {
			break
		}
	}
	if err != nil {
		return dropped, s.remote.Wrap(verbClean, "", err)
	}
	return dropped, nil
}

// lockDirs returns the directories of all locks, sorted and relative to the prefix.
func (s *Store) lockDirs(ctx context.Context) ([]string, error) {
	dirs, err := s.listKeys(ctx, s.prefix+locksDir, "/")
	for i, dir := range dirs {
		dirs[i] = strings.TrimPrefix(dir, s.prefix)
	}
	return dirs, err
}

// cleanDirs deletes the idle locks among at most maxOps directories. A lock that changes
// concurrently is skipped.
func (s *Store) cleanDirs(ctx context.Context, dirs []string) (dropped int, err error) {
	var names []string
	var reads, deletes, counters []*txn
	for _, dir := range dirs {
		name, err := url.QueryUnescape(strings.TrimSuffix(strings.TrimPrefix(dir, locksDir), "/"))
		if err == nil && lockDir(name) == dir { // otherwise this package did not write it
			names, reads = append(names, name), append(reads, s.getTree(dir))
		}
	}
	if err := s.executeAll(ctx, reads); err != nil {
		return 0, err
	}
	for i, read := range reads {
		snap, err := s.lockSnapshot(names[i], read)
		if err != nil || !s.idle(snap) { // the next request for the lock reports the error
			continue
		}
		t := s.deleteLock(names[i], snap)
		deletes = append(deletes, t)
		if snap.countIndex > 0 {
			counters = append(counters, t)
		}
	}
	if err := s.executeAll(ctx, deletes); err != nil {
		return 0, err
	}
	return len(slices.DeleteFunc(counters, func(t *txn) bool { return t.rejection != nil })), nil
}

// deleteLock returns the transaction that deletes an idle lock. It compares the record,
// because a key without a counter starts at the record's high-water mark, which must not be
// below the one on which the decision was based.
func (s *Store) deleteLock(name string, snap *snapshot) *txn {
	t := &txn{kind: minorTxn, dir: lockDir(name), recordIndex: snap.recordIndex, checkRecord: true}
	t.ops = api.TxnOps{s.opAt(api.KVDeleteCAS, t.dir+countPart, snap.countIndex, nil)}
	if snap.queueIndex > 0 || len(snap.inbox) > 0 {
		t.ops = append(t.ops, s.opAt(api.KVDeleteCAS, t.dir+queuePart, snap.queueIndex, nil), s.op(api.KVDeleteTree, wakeKeysDir(name)))
		t.ops = append(t.ops, s.emptyInbox(t.dir, snap)...)
	}
	return t
}

// executeAll is like execute for any number of transactions. It fails if one is denied.
func (s *Store) executeAll(ctx context.Context, txns []*txn) error {
	for len(txns) > 0 {
		n, size := 1, txns[0].size()
		for ; n < len(txns) && size+txns[n].size() <= maxOps; n++ {
			size += txns[n].size()
		}
		if err := s.execute(ctx, txns[:n]...); err != nil {
			return err
		}
		if denied(txns[0].rejection) {
			return txns[0].rejection
		}
		txns = txns[n:]
	}
	return nil
}

// idle reports whether a lock needs neither its counter nor its queue.
func (s *Store) idle(snap *snapshot) bool {
	nothingToDelete := snap.countIndex == 0 && snap.queueIndex == 0 && len(snap.inbox) == 0
	if snap.recordIndex == 0 || snap.rolledBack || nothingToDelete {
		return false
	}
	rec := snap.modelRecord()
	// The high-water mark must stay as it is in the record that the transaction compares.
	now, ok := rec.Follow(model.Time(s.wall().UnixMicro()), true, false)
	state := snap.modelName("", now, time.Hour)
	// A short-lived client cannot watch entries expire, so it judges a queue by its newest
	// ticket. At worst a live waiter is removed, and its next poll restores its place.
	if n := len(snap.queue); n > 0 && snap.queueIndex < snap.recordIndex && now.Sub(model.Time(snap.queue[n-1].Ticket)) > core.CounterRest {
		state.Queue = nil
	}
	return ok && state.Idle(&rec, now)
}

// A sweep is a background run of [Store.Clean] that survives its client. The transaction that
// advances the high-water mark creates sweepKey. Any client that finds the key unclaimed
// claims it and records its progress there, and the one that finishes deletes it. The claim
// only avoids duplicate work, so it can rely on the clients' clocks.

const (
	sweepLimit = core.StepPeriod  // of one client's share
	sweepClaim = 30 * time.Second // how long the claim of a client that died blocks the others
	sweepChunk = 4 * maxOps       // locks between two updates of sweepKey
	// closeGrace is how long Close lets a cleanup continue, so that short-lived clients make
	// progress. A sweep stops sooner, at the end of its chunk.
	closeGrace = 2 * time.Second
)

// sweepIfDue continues a pending sweep, unless another client is working on it.
func (s *Store) sweepIfDue(h *header) {
	if h.sweepIndex == 0 || s.wall().Sub(time.UnixMicro(h.sweep.Claimed)).Abs() < sweepClaim {
		return
	}
	from, index := h.sweep.Next, h.sweepIndex
	s.cleaner.Start(sweepLimit, func(ctx context.Context) { s.sweep(ctx, from, index) })
}

// sweep cleans the directories starting at from. It gives up on any error, since another client
// takes over when the claim expires.
func (s *Store) sweep(ctx context.Context, from string, index uint64) {
	save := func(verb api.KVOp, v sweepValue) bool {
		t := &txn{kind: minorTxn, dir: sweepKey, ops: api.TxnOps{s.opAt(verb, sweepKey, index, encode(v))}}
		if s.execute(ctx, t) != nil || t.rejection != nil {
			return false
		}
		for _, kv := range t.results {
			index = kv.ModifyIndex
		}
		return true
	}
	if !save(api.KVCAS, sweepValue{from, s.wall().UnixMicro()}) {
		return
	}
	dirs, err := s.lockDirs(ctx)
	if err != nil {
		return
	}
	first, _ := slices.BinarySearch(dirs, from)
	for i := first; i < len(dirs); i += maxOps {
		if i > first && (i-first)%sweepChunk == 0 {
			if s.closing.Load() {
				save(api.KVCAS, sweepValue{Next: dirs[i]})
				return
			}
			if !save(api.KVCAS, sweepValue{dirs[i], s.wall().UnixMicro()}) {
				return
			}
		}
		if _, err := s.cleanDirs(ctx, dirs[i:min(i+maxOps, len(dirs))]); err != nil {
			return
		}
	}
	save(api.KVDeleteCAS, sweepValue{})
}
