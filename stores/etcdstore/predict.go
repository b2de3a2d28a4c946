package etcdstore

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/waitlist"
)

// Reading a lock before writing it doubles the time of an acquisition, although the result is usually known. For
// example, a client that released a lock with the counter at 7 expects to find exactly that. It skips the read, and
// its transaction compares the counter and checks that the lock has no other keys. If another client has used the
// lock, the call falls back to a read.

// maxPredictions bounds the number of locks that the predictor remembers.
const maxPredictions = 10_000

// predictor lets an acquisition skip its read. It predicts that a lock is as this
// client left it, or that an unfamiliar lock has no keys at all. The transaction
// verifies the prediction, so a wrong one affects only performance: it costs a Raft
// entry in addition to the read. A prediction is therefore used only if the previous one
// was right.
type predictor struct {
	record atomic.Pointer[recordState] // as last read or written

	mu       sync.Mutex
	locks    map[string]prediction
	newLocks bool // the last unfamiliar lock had no keys
}

// prediction is the expected state of one lock.
type prediction struct {
	familiar bool   // this client has requested the lock before
	free     bool   // the lock has no keys except the counter
	count    string // the counter's value, or "" if there is none
	trusted  bool
}

// predict returns the prediction for a lock that is about to be requested, and a
// corresponding snapshot if the prediction should be used.
func (m *predictor) predict(name string) (prediction, *snapshot) {
	m.mu.Lock()
	p, record := m.locks[name], m.record.Load()
	trusted := p.trusted
	if !p.familiar {
		p, trusted = prediction{free: true, trusted: m.newLocks}, true
		if m.locks == nil || len(m.locks) >= maxPredictions {
			m.locks = map[string]prediction{}
		}
	}
	m.locks[name] = prediction{familiar: true, trusted: trusted}
	m.mu.Unlock()
	voting := record != nil && record.record.Standing == model.Voting
	if !p.free || !p.trusted || !voting {
		return p, nil
	}
	snap := &snapshot{recordState: *record, source: predicted, uncontended: true}
	if p.count != "" {
		c, _ := parseCounter([]byte(p.count)) // this client formatted it
		snap.entries, snap.state.Known = map[string]entry{countLeaf: {text: p.count}}, true
		snap.finish(c)
	}
	return p, snap
}

// score compares a prediction with the state that was read.
func (m *predictor) score(name string, p prediction, actual *snapshot) {
	count := actual.entries[countLeaf].text
	atMostCounter := len(actual.entries) == 0 || (len(actual.entries) == 1 && count != "")
	right := p.free && count == p.count && atMostCounter
	m.mu.Lock()
	defer m.mu.Unlock()
	if !p.familiar {
		m.newLocks = right
	}
	m.locks[name] = prediction{familiar: true, trusted: right}
}

// released records that a release left only the counter of a lock.
func (m *predictor) released(name, count string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.locks[name]; p.familiar {
		p.free, p.count = true, count
		m.locks[name] = p
	}
}

func (m *predictor) setRecord(r recordState) { m.record.Store(&r) }

// noteWaiters keeps the writes that save the reads of a handoff. events come from a watch of all keys
// under lockPrefix, and etcd delivers those of one transaction together and in order.
func (l *watchedLock) noteWaiters(events []*clientv3.Event, lockPrefix string) {
	var released int64 // the revision at which a writer's vote was deleted
	for _, e := range events {
		leaf := strings.TrimPrefix(string(e.Kv.Key), lockPrefix)
		if leaf == voteLeaf && e.Type == clientv3.EventTypeDelete {
			released = e.Kv.ModRevision
		}
		if !strings.HasPrefix(leaf, waitLeaf) {
			continue
		}
		if l.joined != nil && slices.Equal(l.joined.Key, e.Kv.Key) {
			l.joined = nil
		}
		switch w, _ := waitlist.Parse(string(e.Kv.Value)); {
		case len(w) == 0: // deleted or unreadable
		case w[0].Turn == waitlist.None:
			l.joined = e.Kv
		case e.Kv.ModRevision == released: // after any other turn, announcedTurn would assume the wrong counter
			l.turn = e.Kv
		}
	}
}

// withLatestWaiter returns the remembered snapshot of a release, which may be nil, with the waiter that
// a watch has last reported. Only the first two waiters matter to a release. The report may be stale or
// incomplete, so [plan.needsRead] accepts only plans whose transaction verifies the front of the queue.
func (s *Store) withLatestWaiter(name string, snap *snapshot) *snapshot {
	if snap == nil || len(snap.waiters) >= 2 {
		return snap
	}
	var kv *mvccpb.KeyValue
	s.scopes.with(name, func(l *watchedLock) { kv, l.joined = l.joined, nil })
	if kv == nil || kv.ModRevision <= snap.revision {
		return snap
	}
	leaf := strings.TrimPrefix(string(kv.Key), s.lockPrefix(name))
	with := *snap // concurrent calls may share snap
	with.entries = maps.Clone(snap.entries)
	with.waiters = slices.Clone(snap.waiters.Without(func(id [16]byte) bool { return waitLeafOf(id) == leaf }))
	with.uncontended = false
	if err := with.add(leaf, kv, nil); err != nil {
		return snap
	}
	with.waiters.Sort()
	return &with
}

// announcedTurn returns a snapshot for a writer whose turn a watch has announced, or nil.
// It assumes that another writer has just released the lock. The other waiters are omitted:
// while the writer's key is unchanged it has the turn, so they cannot affect the decision.
func (s *Store) announcedTurn(r *core.Request) *snapshot {
	if r.Wait != core.WaitTake || r.Mode != core.Exclusive || r.Ticket == 0 {
		return nil
	}
	var kv *mvccpb.KeyValue
	s.scopes.with(r.Key, func(l *watchedLock) { kv, l.turn = l.turn, nil })
	record := s.predictor.record.Load()
	if kv == nil || record == nil {
		return nil
	}
	snap := &snapshot{recordState: *record, source: announced, entries: map[string]entry{}}
	if err := snap.add(waitLeafOf(r.Owner.ID), kv, nil); err != nil || len(snap.waiters) == 0 {
		return nil
	}
	w := snap.waiters[0]
	token, told := w.Told()
	isRequester := w.Owner.ID == r.Owner.ID && w.Ticket == r.Ticket && w.Mode == r.Mode
	if !told || !isRequester {
		return nil
	}
	c := counter{token: token, exclusive: true, last: core.PreviousReleased}
	snap.entries[countLeaf], snap.state.Known = entry{text: c.format()}, true
	snap.finish(c)
	return snap
}

// addQueue completes an announced snapshot with the waiters that the transaction read at
// revision, so that the release can hand the lock on without a read.
func (p *plan) addQueue(keys []*mvccpb.KeyValue, prefix string, revision int64) {
	snap := p.before
	snap.waiters = make(waitlist.List, 0, len(keys))
	for _, kv := range keys {
		if snap.add(string(kv.Key[len(prefix):]), kv, nil) != nil {
			return // the release will read the key and report the error
		}
	}
	snap.waiters.Sort()
	snap.revision, p.waiters = revision, snap.waiters
}
