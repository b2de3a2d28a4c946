package consulstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/internal/storekit/batch"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// Every Consul transaction is an HTTP request and, if it writes, a Raft entry, so a busy client combines the
// transactions of different locks. Consul applies all operations or none, however. If one of ten acquisitions in a
// batch has a conflict, the store reports that one as rejected and sends the other nine again.

const (
	// maxOps is the limit of 64 operations per transaction in Consul 1.13, less the five
	// that [Store.merge] may add.
	maxOps = 64 - 5
	// opBytes is the amount of data that counts as one operation in a batch. It keeps
	// batches below the server's default limit of 512 kB.
	opBytes = 4 << 10
	// batchStall is how long slow requests may hold up the transactions behind them.
	batchStall = 50 * time.Millisecond
)

// txnKind determines which evidence a transaction leaves for detecting that the cluster was
// restored from a snapshot.
//
// The evidence is a key whose index is lower than one that a client has seen. All clients overwrite
// lastKey, so each also writes a witness key, which other clients normally only read. See restore.go.
type txnKind uint8

const (
	readTxn     txnKind = iota // leaves no evidence
	minorTxn                   // writes a witness key; losing the transaction cannot break a guarantee
	criticalTxn                // also writes lastKey
)

// txn is an atomic group of operations. Several may share one Consul transaction.
type txn struct {
	kind txnKind
	ops  api.TxnOps
	dir  string // the keys whose results are wanted; if empty, all, and the txn is sent alone

	recordIndex uint64 // of the record on which the operations are based
	checkRecord bool   // fail if the record has changed
	needsHeader bool   // read the header even if a comparison rules out a restore
	recordLife  int64  // the record's Life, which counts data losses, after the operations

	// The outcome, valid only if sending returned no error.
	rejection error  // why nothing was applied, usually a failed comparison
	header    header // as it was before the operations; may be zero for a write
	results   []*api.KVPair
}

func (t *txn) size() int {
	bytes := 0
	for _, op := range t.ops {
		bytes += len(op.KV.Key) + len(op.KV.Value)
	}
	return len(t.ops) + bytes/opBytes
}

// compared returns the highest index that a key must still have for t to succeed.
func (t *txn) compared() (index uint64) {
	for _, op := range t.ops {
		if op.KV.Verb == api.KVCAS || op.KV.Verb == api.KVCheckIndex { // KVDeleteCAS accepts an absent key
			index = max(index, op.KV.Index)
		}
	}
	return index
}

type batcher = batch.Batcher[*txn, struct{}]

func (s *Store) newBatcher(lanes int, stall time.Duration) *batcher {
	return &batcher{
		Lanes: lanes, MaxStall: stall, MaxSize: maxOps, Size: (*txn).size,
		Compatible: func(first, next *txn) bool { return first.recordIndex == next.recordIndex },
		Send: func(ctx context.Context, calls []*batch.Call[*txn, struct{}]) {
			txns := make([]*txn, len(calls))
			for i, c := range calls {
				txns[i] = c.Request
			}
			err := s.execute(ctx, txns...)
			for _, c := range calls {
				c.Err = err
			}
		},
	}
}

// submit executes t, together with concurrent transactions on other directories. It reports
// whether t was applied. A rejection is an error unless a retry can succeed.
func (s *Store) submit(ctx context.Context, b *batcher, t *txn) (applied bool, err error) {
	if t.dir == "" {
		err = s.execute(ctx, t)
	} else {
		_, err = b.Do(ctx, t.dir, t)
	}
	if err == nil && (t.kind == readTxn || denied(t.rejection)) {
		err = t.rejection
	}
	return err == nil && t.rejection == nil, err
}

// execute sends transactions with distinct directories and the same recordIndex as one. Consul
// applies all operations or none, but it reports every operation that failed, so the
// transactions without one are sent again.
func (s *Store) execute(ctx context.Context, txns ...*txn) error {
	for len(txns) > 0 {
		m := s.merge(txns)
		var ok bool
		var response *api.TxnResponse
		err := s.doIn(ctx, s.txnSlots, func() (err error) {
			ok, response, err = s.send(ctx, m.kind, m.ops)
			return err
		})
		if err != nil {
			return err
		}
		if ok {
			return s.distribute(m, response.Results)
		}
		txns = m.reject(response.Errors)
		if len(txns) == len(m.txns) {
			return errors.New("the server rejected a transaction without identifying the failed operation")
		}
	}
	return nil
}

// send executes one Consul transaction. If the server rolls it back, send returns false and a
// response that lists the failed operations.
//
// A write is a raw request, because [api.Txn] discards the status of an error response. Only that
// status distinguishes a rate limit, which had no effect, from the failure of a proxy.
func (s *Store) send(ctx context.Context, kind txnKind, ops api.TxnOps) (applied bool, response *api.TxnResponse, err error) {
	if kind == readTxn { // a raw request cannot ask for a consistent read
		return s.sendRead(ctx, ops)
	}
	response = new(api.TxnResponse)
	_, err = s.client.Raw().Write("/v1/txn", ops, response, s.writeOptions(ctx))
	if status, ok := errors.AsType[api.StatusError](err); ok && status.Code == http.StatusConflict {
		return false, response, json.Unmarshal([]byte(status.Body), response)
	}
	return err == nil, response, err
}

// sendRead executes a transaction without writes. Consul omits the keys that the ACL token may not read,
// which would look like data loss. An empty result therefore counts only if the record is also missing in
// a read of that key alone, which Consul would deny. Every read includes the record, so if it exists, it
// was created or became readable in between, and the transaction is repeated.
func (s *Store) sendRead(ctx context.Context, ops api.TxnOps) (bool, *api.TxnResponse, error) {
	for range maxTries {
		applied, response, _, err := s.client.Txn().Txn(ops, s.query(ctx))
		if err != nil || !applied || len(response.Results) > 0 {
			return applied, response, err
		}
		if record, _, err := s.client.KV().Get(s.prefix+recordKey, s.query(ctx)); err != nil || record == nil {
			return applied, response, err
		}
	}
	return false, nil, fmt.Errorf("the key %s exists, but transactions do not return it; "+
		"check that all requests use an ACL token with policy write on key_prefix %q", s.prefix+recordKey, s.prefix)
}

// merged is one Consul transaction.
type merged struct {
	txns   []*txn
	ops    api.TxnOps
	owners [][]*txn // the transactions that depend on each operation

	kind        txnKind    // the highest among txns
	known       checkpoint // the newest state that the client had seen before sending
	readsHeader bool       // ops also read the record and the evidence of a restore
}

func (m *merged) add(owners []*txn, ops ...*api.TxnOp) {
	for _, op := range ops {
		m.ops = append(m.ops, op)
		m.owners = append(m.owners, owners)
	}
}

// merge combines transactions and adds the operations that they share. All writes under the
// prefix pass through here, so none overwrites the evidence of a restore without checking it.
func (s *Store) merge(txns []*txn) *merged {
	m := &merged{txns: txns, known: s.history.checkpoint()}
	needsHeader := slices.ContainsFunc(txns, func(t *txn) bool { return t.needsHeader })
	rulesOutRestore := slices.ContainsFunc(txns, func(t *txn) bool { return m.known.provenBy(t.compared()) })
	m.readsHeader = needsHeader || !rulesOutRestore
	if m.readsHeader {
		m.add(txns, s.op(api.KVGetTree, setDir), s.op(api.KVGetTree, witnessKey(m.known.witnessID)))
	}
	checking := slices.DeleteFunc(slices.Clone(txns), func(t *txn) bool { return !t.checkRecord })
	if len(checking) > 0 {
		m.add(checking, s.checkIndex(recordKey, txns[0].recordIndex))
	}
	for i, t := range txns {
		m.add(txns[i:i+1], t.ops...)
		m.kind = max(m.kind, t.kind)
	}
	witnessID := s.nextWitness(m.known)
	if m.kind != readTxn {
		m.add(txns, s.touch(witnessKey(witnessID), witnessID))
	}
	if m.kind == criticalTxn {
		m.add(txns, s.touch(lastKey, witnessID))
	}
	return m
}

// reject marks the transactions whose operations failed and returns the others.
func (m *merged) reject(errs api.TxnErrors) []*txn {
	for _, e := range errs {
		if e.OpIndex < 0 || e.OpIndex >= len(m.owners) {
			continue
		}
		for _, t := range m.owners[e.OpIndex] {
			if t.rejection == nil {
				t.rejection = fmt.Errorf("the transaction was rejected: %s", e.What)
			} else {
				t.rejection = fmt.Errorf("%w; %s", t.rejection, e.What)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(m.txns), func(t *txn) bool { return t.rejection != nil })
}

// distribute gives each transaction its results, and advances the client's history.
func (s *Store) distribute(m *merged, results api.TxnResults) error {
	var h header
	var writeIndex uint64
	for _, result := range results {
		kv := result.KV
		if kv == nil {
			continue
		}
		key := strings.TrimPrefix(kv.Key, s.prefix)
		if m.kind == readTxn || kv.Value != nil { // the results of writes and checks have no value
			if err := h.add(key, kv); err != nil {
				return err
			}
		} else if strings.HasPrefix(key, witnessDir) {
			writeIndex = kv.ModifyIndex
		}
		if i := slices.IndexFunc(m.txns, func(t *txn) bool { return strings.HasPrefix(key, t.dir) }); i >= 0 {
			m.txns[i].results = append(m.txns[i].results, kv)
		}
	}
	if m.readsHeader {
		h.rolledBack = s.history.observe(m.known, &h)
	}
	for _, t := range m.txns {
		t.header = h
	}
	if m.kind != readTxn {
		s.rememberWrite(m, h.record.Life, writeIndex)
	}
	return nil
}

// rememberWrite advances the client's history to the index at which m was applied, so that the client
// detects a restore that undoes m. lifeBefore is the Life of the record that m has read, or 0.
func (s *Store) rememberWrite(m *merged, lifeBefore int64, index uint64) {
	life := max(m.known.last.Life, lifeBefore)
	for _, t := range m.txns {
		life = max(life, t.recordLife)
	}
	written := modelstore.Position{Life: life, Index: index}
	if m.kind == criticalTxn {
		s.history.advanceLast(written)
	}
	s.history.advanceWitness(s.nextWitness(m.known), written)
}

// op returns an operation on a key under the store's prefix.
func (s *Store) op(verb api.KVOp, key string) *api.TxnOp { return s.opAt(verb, key, 0, nil) }

// opAt is like op for operations that take an index or a value.
func (s *Store) opAt(verb api.KVOp, key string, index uint64, value []byte) *api.TxnOp {
	return &api.TxnOp{KV: &api.KVTxnOp{Verb: verb, Key: s.prefix + key, Index: index, Value: value}}
}

// checkIndex fails unless the key has this index, or is absent if the index is 0.
func (s *Store) checkIndex(key string, index uint64) *api.TxnOp {
	if index == 0 {
		return s.op(api.KVCheckNotExists, key)
	}
	return s.opAt(api.KVCheckIndex, key, index, nil)
}

// getTree returns a transaction that reads all keys that start with dir.
func (s *Store) getTree(dir string) *txn {
	return &txn{dir: dir, ops: api.TxnOps{s.op(api.KVGetTree, dir)}}
}
