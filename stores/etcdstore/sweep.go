package etcdstore

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// A lock's token counter outlives its votes, so a program that locks a million order numbers would leave a million
// keys. Clients delete idle counters in the background. Tokens still increase, because a lock without a counter
// continues from the record's step, a high-water mark that advances every five minutes, and a counter is deleted only
// after the step has passed it.

const (
	sweepTimeout = time.Minute            // for one client's share of a pass
	sweepBackoff = time.Second            // after an error, or when another client is sweeping
	sweepGrace   = 250 * time.Millisecond // see awaitSweeps

	// etcd counts all keys of a range even if it returns only a page, so pages grow
	// with the range.
	minSweepPage = 200
	maxSweepPage = 8192

	// keepSteps is the number of steps for which an idle counter is retained: at
	// least ten minutes, as in all stores.
	keepSteps = 2
)

// sweeper deletes obsolete keys under one prefix, in one pass per step of the record.
// Clients that add keys do this in the background. They share a stored cursor, so a
// pass completes even if each client lives only long enough for one page.
type sweeper struct {
	store             *Store
	prefix, cursorKey string
	// obsolete returns a conditional deletion for each key that is obsolete at step.
	obsolete func(page []*mvccpb.KeyValue, step int64) []clientv3.Op

	background modelstore.Background
	completed  atomic.Int64 // the latest step known to have a complete pass
	started    atomic.Bool
	requested  atomic.Bool   // start was called after the current page began
	firstPage  chan struct{} // closed when releases need not wait; see awaitSweeps
	endGrace   func()        // closes firstPage
}

func newSweeper(s *Store, prefix, cursorKey string, obsolete func([]*mvccpb.KeyValue, int64) []clientv3.Op) *sweeper {
	w := &sweeper{store: s, prefix: prefix, cursorKey: cursorKey, obsolete: obsolete, firstPage: make(chan struct{})}
	w.endGrace = sync.OnceFunc(func() { close(w.firstPage) })
	return w
}

// start continues the current pass in the background, unless this client is already doing so.
func (w *sweeper) start() {
	w.started.Store(true)
	w.requested.Store(true)
	w.background.Start(sweepTimeout, func(ctx context.Context) {
		for size := int64(0); ctx.Err() == nil; {
			requested, morePages := w.requested.Swap(false), size > 0
			if !requested && !morePages {
				break
			}
			var ok bool
			size, ok = w.sweepPage(ctx, max(size, minSweepPage))
			w.endGrace()
			if !ok {
				delay.Sleep(ctx, sweepBackoff)
			}
		}
	})
}

// sweepPage processes the page at the cursor. It returns the size of the next page, or
// zero to stop. ok is false after an error or if another client moved the cursor.
func (w *sweeper) sweepPage(ctx context.Context, size int64) (next int64, ok bool) {
	s := w.store
	reply, err := s.transact(ctx, txn{then: append(s.reads(""), clientv3.OpGet(w.cursorKey))})
	if err != nil {
		return 0, false
	}
	snap, err := s.parse("", reply)
	if err != nil {
		return 0, false
	}
	step := snap.record.Step
	at, revision := cursor{}, int64(0)
	for _, kv := range keysOf(lastOf(reply)) {
		revision = kv.ModRevision
		if stored, err := parseCursor(kv.Value); err == nil {
			at = stored
		}
	}
	if at.last == "" {
		if at.step == step {
			w.completed.Store(step)
			return 0, true
		}
		at.step = step
	}
	page, err := s.get(ctx, w.prefix+at.last+"\x00", clientv3.WithRange(clientv3.GetPrefixRangeEnd(w.prefix)), clientv3.WithLimit(size))
	if err != nil {
		return 0, false
	}
	t := txn{
		compares:  []clientv3.Cmp{s.recordUnchanged(&snap.recordState), unchanged(w.cursorKey, revision)},
		otherwise: []clientv3.Op{clientv3.OpGet(s.recordKey())},
	}
	ops, onePage := w.obsolete(page.Kvs, step), at.last == "" && !page.More
	at.last = ""
	if page.More {
		at.last = string(page.Kvs[len(page.Kvs)-1].Key[len(w.prefix):])
	}
	if !onePage {
		ops = append(ops, clientv3.OpPut(w.cursorKey, at.format()))
	}
	// A page of the minimum size and its cursor take one transaction.
	for chunk := range slices.Chunk(ops, minSweepPage+1) {
		t.then = nest(chunk)
		if reply, err = s.transact(ctx, t); err != nil {
			return 0, false
		}
		if !reply.Succeeded {
			if record := keysOf(lastOf(reply)); len(record) == 1 && string(record[0].Value) != snap.recordText {
				return size, true // repeat the page with the new step
			}
			return 0, false
		}
	}
	if onePage {
		w.completed.Store(step)
		return 0, true
	}
	return min(max(page.Count/8, minSweepPage), maxSweepPage), true
}

// awaitSweeps gives this client's first page of cleanup a moment to finish. Otherwise,
// processes that exit after one lock would add keys and never delete any.
func (s *Store) awaitSweeps(ctx context.Context, grace time.Duration) {
	for _, w := range [...]*sweeper{s.counterSweeper, s.valueSweeper} {
		if !delay.IsClosed(w.firstPage) && w.started.Load() {
			select {
			case <-w.firstPage:
			case <-ctx.Done():
			case <-time.After(grace):
				w.endGrace()
			}
		}
	}
}

// sweepAfter starts the cleanup of counters if p added one or advanced the step.
func (s *Store) sweepAfter(p *plan) {
	before := p.before
	advanced := p.record != nil && before.recordText != "" && p.record.Step > before.record.Step
	added := p.count != "" && !before.state.Known
	if advanced || (added && s.counterSweeper.completed.Load() != before.record.Step) {
		s.counterSweeper.start()
	}
}

// idleCounters deletes counters that the step has passed, unless the lock is held.
// Without its counter, a lock continues at the step's first token, which is higher.
func (s *Store) idleCounters(page []*mvccpb.KeyValue, step int64) (deletions []clientv3.Op) {
	prefix, held := s.locksPrefix(), ""
	for _, kv := range slices.Backward(page) { // votes sort after the counter
		name, leaf, _ := strings.Cut(string(kv.Key[len(prefix):]), "/")
		if leaf == voteLeaf || strings.HasPrefix(leaf, readLeaf) {
			held = name
		}
		if leaf != countLeaf || name == held {
			continue
		}
		if c, err := parseCounter(kv.Value); err == nil && c.token < (step-keepSteps)<<core.StepBits {
			lockPrefix := prefix + name + "/"
			deletions = append(deletions, deleteUnchanged(kv, unchanged(lockPrefix+voteLeaf, 0), unchanged(lockPrefix+readLeaf, 0).WithPrefix()))
		}
	}
	return deletions
}

// expiredValues deletes values whose retention ended before step.
func expiredValues(page []*mvccpb.KeyValue, step int64) (deletions []clientv3.Op) {
	for _, kv := range page {
		if _, end, err := parseValue(kv.Value); err == nil && end < step {
			deletions = append(deletions, deleteUnchanged(kv))
		}
	}
	return deletions
}

func deleteUnchanged(kv *mvccpb.KeyValue, conditions ...clientv3.Cmp) clientv3.Op {
	key := string(kv.Key)
	return txn{compares: append(conditions, unchanged(key, kv.ModRevision)), then: []clientv3.Op{clientv3.OpDelete(key)}}.op()
}
